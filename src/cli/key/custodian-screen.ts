/** @module What the commands that wait for custodians share: their directory, and what they show of the request. */
import type { RestoreOptions } from "../../client/index.js";
import { readAnyRequest } from "../../keys/custodians/restore-request.js";
import { printMessage } from "../../base/process/terminal.js";
import { describeRequest } from "../../admin/backup/views/restore-request.js";
import { oneLine } from "../../base/util/one-line.js";

/** The default wait in minutes. Requests and answers may travel by courier. */
export const threeDays: number = 3 * 24 * 60;

export const exchangeFlag = {
  "--exchange <dir>": {
    help: "directory for the request file and the custodians' answers (required)",
    required: true,
    writes: "request",
  },
} as const;

/** `zone` is for the DS records. `onKeys` learns the number of keys in the request. */
export function custodianScreen(
  zone?: string,
  onKeys?: (count: number) => void,
): Required<Pick<RestoreOptions, "onRequest" | "onRemark">> {
  let requestText: string | undefined;
  return {
    onRequest: ({ file, content, fingerprint }) => {
      const request = readAnyRequest(content);
      onKeys?.(("exports" in request ? request.exports : request.restores).length);
      printMessage(describeRequest(request, zone));
      requestText = `request for the custodians: ${file}\n  fingerprint ${fingerprint}`;
      printMessage(`waiting for the custodians' answers\n${requestText}`);
    },
    // Answer files are untrusted and could show a false fingerprint, so always print the real one last.
    onRemark: (text) =>
      printMessage([oneLine(text), ...(requestText === undefined ? [] : [requestText])].join("\n")),
  };
}
