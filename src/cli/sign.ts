/** @module `thsm sign`: signs a file. */
import { Option, type Command } from "commander";
import { hashes } from "../client/index.js";
import { toHex } from "../util/encoding.js";
import { type SignChoices, signFile } from "../procedures/key/sign-file.js";
import { printWarning } from "../process/terminal.js";
import { writeFile } from "../process/files.js";
import { chooseKey } from "../procedures/choose-key.js";
import { withClient } from "../procedures/member-config.js";
import { login, print, type GlobalOptions } from "./context.js";
import { exitCodes } from "./exit-codes.js";

interface SignFlags extends SignChoices {
  readonly key: string;
  readonly token?: string;
  readonly out?: string;
}

export function addSignCommand(program: Command): void {
  program
    .command("sign")
    .description("sign a file, and write a binary signature that OpenSSL can verify")
    .argument("<file>", "the file to sign; - reads standard input")
    .requiredOption("--key <key>", "the key's label, id, id prefix, CKA_ID or key tag (required)")
    .option("--token <name>", "search only this token")
    .addOption(
      new Option(
        "--hash <name>",
        "the hash algorithm for RSA and ECDSA keys; by default sha384 for P-384, otherwise sha256",
      ).choices([...hashes]),
    )
    .option("--pss", "RSA only: use RSASSA-PSS instead of PKCS#1 v1.5")
    .option("-o, --out <file>", "write the signature to this file instead of standard output")
    .addHelpText(
      "after",
      `
RSA and ECDSA keys sign a digest of the file. ECDSA signatures are DER-encoded.
An Ed25519 key signs the file itself, which may have at most 64 KiB.

Example:
  thsm sign --key demo -o file.sig file
  thsm key show demo --pem > key.pem
  # Verify an RSA or P-256 signature; for P-384, use -sha384
  openssl dgst -sha256 -verify key.pem -signature file.sig file
  # Verify an Ed25519 signature
  openssl pkeyutl -verify -rawin -pubin -inkey key.pem -sigfile file.sig \\
    -in file

${exitCodes}`,
    )
    .action(async (file: string, flags: SignFlags) => {
      const options = program.opts<GlobalOptions>();
      await withClient(options, async (client) => {
        await login(options, client);
        const key = await chooseKey(client, flags.token, flags.key);
        if (key.algorithm === "ed25519" && flags.hash !== undefined) {
          printWarning("--hash has no effect, because Ed25519 signs the file itself");
        }
        const { signature, hash } = await signFile(client, key, file, flags);
        if (flags.out !== undefined) await writeFile(flags.out, signature);
        if (options.json === true) {
          const hashed = hash === undefined ? {} : { hash };
          print(options, { keyId: key.keyId, ...hashed, signature: toHex(signature) }, "");
        } else if (flags.out === undefined) {
          process.stdout.write(signature);
        }
      });
    });
}
