/** @module `thsm key certificate`: exports the proof that the nodes generated a key. */
import { escapeJson } from "../../base/util/one-line.js";
import { writeFile } from "../../base/process/files.js";
import { chooseKey } from "../../admin/key/choose-key.js";
import { configFile, withClient } from "../../admin/member-config.js";
import { command, type Row } from "../row.js";
import { tokenFlag } from "../flags.js";

export const keyCertificate: Row = command({
  description: "export the proof that the nodes generated a key without a dealer",
  args: { "<key>": "the key's label, id, id prefix, CKA_ID or key tag" },
  flags: {
    ...tokenFlag,
    "--out <file>": {
      help: "write the certificate to this file instead of standard output",
      writes: "file",
    },
  },
  help: `
The certificate contains the nodes' signed messages, and no secret. Verify it
with thsm audit key on another machine before you publish the key's DS record.
RSA keys, imported keys and other dealt keys have no certificate.`,
  async run({ key, token, out }, context) {
    const { keyId } = await withClient(context, (client) => chooseKey(client, token, key));
    // The other commands of the group start faster without the audit.
    const { exportCertificate } = await import("../../audit/index.js");
    const value = await exportCertificate(configFile(context), keyId);
    // As text, a label's control characters would be escaped in a way that is not JSON.
    const json = escapeJson(JSON.stringify(value, undefined, 2));
    if (out !== undefined) await writeFile(out, `${json}\n`);
    return { value, text: out === undefined ? json : `certificate written to ${out}` };
  },
});
