/** @module `thsm sign`: signs a file. */
import { hashes } from "../client/index.js";
import { toHex } from "../base/util/encoding.js";
import { signFile } from "../admin/key/sign-file.js";
import { printWarning } from "../base/process/terminal.js";
import { writeFile } from "../base/process/files.js";
import { chooseKey } from "../admin/key/choose-key.js";
import { command, type Row } from "./row.js";
import { openUnlockedClient } from "./login.js";
import { tokenFlag } from "./flags.js";

export const signCommand: Row = command({
  description: "sign a file, and write a binary signature that OpenSSL can verify",
  args: { "<file>": "the file to sign; - reads standard input" },
  flags: {
    "--key <key>": {
      help: "the key's label, id, id prefix, CKA_ID or key tag (required)",
      required: true,
      repeated: "refuse",
    },
    ...tokenFlag,
    "--hash <name>": {
      help: "the hash algorithm for RSA and ECDSA keys; by default sha384 for P-384, otherwise sha256",
      choices: hashes,
    },
    "--pss": "RSA only: use RSASSA-PSS instead of PKCS#1 v1.5",
    "-o, --out <file>": {
      help: "write the signature to this file instead of standard output",
      writes: "file",
    },
  },
  help: `
RSA and ECDSA keys sign a digest of the file. ECDSA signatures are DER-encoded.
An Ed25519 key signs the file itself, which may have at most 64 KiB.

Example:
  thsm sign --key demo -o file.sig file
  thsm key show demo --pem > key.pem
  # Verify an RSA or P-256 signature; for P-384, use -sha384
  openssl dgst -sha256 -verify key.pem -signature file.sig file
  # Verify an Ed25519 signature
  openssl pkeyutl -verify -rawin -pubin -inkey key.pem -sigfile file.sig \\
    -in file`,
  async run(flags, context) {
    const client = await openUnlockedClient(context);
    const key = await chooseKey(client, flags.token, flags.key);
    if (key.algorithm === "ed25519" && flags.hash !== undefined)
      printWarning("--hash has no effect, because Ed25519 signs the file itself");
    const { signature, hash } = await signFile(client, key, flags.file, flags);
    if (flags.out !== undefined) await writeFile(flags.out, signature);
    else if (context.json !== true) process.stdout.write(signature);
    return { value: { keyId: key.keyId, hash, signature: toHex(signature) } };
  },
});
