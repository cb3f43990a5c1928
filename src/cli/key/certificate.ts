/** @module `thsm key certificate`: exports the proof that the nodes generated a key. */
import type { Command } from "commander";
import { exportCertificate } from "../../audit/index.js";
import { escapeJson } from "../../util/one-line.js";
import { print, type GlobalOptions } from "../context.js";
import { exitCodes } from "../exit-codes.js";
import { writeFile } from "../../process/files.js";
import { chooseKey } from "../../procedures/choose-key.js";
import { configFile, withClient } from "../../procedures/member-config.js";

export function addKeyCertificate(key: Command, program: Command): void {
  key
    .command("certificate")
    .description("export the proof that the nodes generated a key without a dealer")
    .argument("<key>", "the key's label, id, id prefix, CKA_ID or key tag")
    .option("--token <name>", "search only this token")
    .option("--out <file>", "write the certificate to this file instead of standard output")
    .addHelpText(
      "after",
      `
The certificate contains the nodes' signed messages, and no secret. Verify it
with thsm audit key on another machine before you publish the key's DS record.
RSA keys, imported keys and other dealt keys have no certificate.

Example:
  thsm key certificate ksk --out ksk.certificate

${exitCodes}`,
    )
    .action(async (wanted: string, { token, out }: { token?: string; out?: string }) => {
      const options = program.opts<GlobalOptions>();
      const { keyId } = await withClient(options, (client) => chooseKey(client, token, wanted));
      const certificate = await exportCertificate(configFile(options), keyId);
      // `print` would escape a label's control characters in a way that is not JSON.
      const json = JSON.stringify(certificate, undefined, 2).split("\n").map(escapeJson).join("\n");
      if (out !== undefined) await writeFile(out, `${json}\n`);
      print(options, certificate, out === undefined ? json : `certificate written to ${out}`);
    });
}
