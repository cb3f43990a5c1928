/** @module A custodian's answer to a request for a restore or an export. */
import { basename, dirname, join } from "node:path";
import type { CustodianKey } from "../../keys/custodians/custodian-key.js";
import { HsmError, describeError, reasonOf } from "../../base/errors.js";
import {
  type AnyRequest,
  answerText,
  readAnyRequest,
} from "../../keys/custodians/restore-request.js";
import { normalizeFingerprint } from "../../identity/approvals.js";
import { oneLine } from "../../base/util/one-line.js";
import { printMessage } from "../../base/process/terminal.js";
import { readSavedFile } from "../../keys/custodians/saved-file.js";
import { writeFileDurably } from "../../identity/secret-file.js";

/** @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_INVALID_MESSAGE` */
export async function readRequestFile(path: string): Promise<AnyRequest> {
  return readAnyRequest(await readSavedFile(path, "request").catch(refuse));
}

/** `heard`: what the requester has read out. @throws HsmError `ERR_INVALID_ARGUMENT` */
export function requireFingerprint({ fingerprint }: AnyRequest, heard: string): void {
  if (normalizeFingerprint(heard) === normalizeFingerprint(fingerprint)) return;
  const text =
    "that is not the fingerprint of this request: do not approve the request until you know why they differ";
  throw new HsmError("ERR_INVALID_ARGUMENT", text);
}

/** Returns the path of the answer, which is by default next to the request's `path`. */
export async function writeAnswer(
  custodian: CustodianKey,
  request: AnyRequest,
  path: string,
  out: string = join(dirname(path), `${basename(path, ".request")}.${custodian.name}.answer`),
): Promise<string> {
  const text = await answerText(
    custodian,
    request,
    Date.now(),
    ({ label }, error) =>
      printMessage(
        oneLine(`the answer omits key ${JSON.stringify(label)}: ${describeError(error)}`),
      ),
    ({ label }, remark) => printMessage(oneLine(`key ${JSON.stringify(label)}: ${remark}`)),
  );
  await writeFileDurably(out, text, 0o644).catch(refuse);
  return out;
}

function refuse(cause: unknown): never {
  throw new HsmError("ERR_INVALID_ARGUMENT", reasonOf(cause), { cause });
}
