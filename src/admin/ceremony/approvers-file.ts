/** @module Reads the list of a guard's approvers, which a person has pasted together from OpenSSH public key files. */
import { sshKeyMaterial } from "../../keys/ceremony/ssh-signature.js";
import { approverName, type Approver } from "../../keys/ceremony/statement.js";
import { HsmError } from "../../base/errors.js";
import { readText, withFileName } from "../../identity/settings-file.js";

const keyType = /^(sk-)?(ssh-(ed25519|rsa|dss)|ecdsa-sha2-)/;

/** No error quotes the file, which may be a private key. @throws HsmError `ERR_INVALID_ARGUMENT` */
export async function readApprovers(file: string): Promise<Approver[]> {
  const text = await withFileName(file, () => readText(file));
  const invalid = (reason: string): HsmError =>
    new HsmError("ERR_INVALID_ARGUMENT", `${file}: ${reason}`);
  if (text.includes("PRIVATE KEY-----"))
    throw invalid("it contains a private key: ask its owner for the .pub file of a new key");
  const approvers = text.split("\n").flatMap((line, i) => {
    const [first = "", ...rest] = line.trim().split(/\s+/);
    if (first === "" || first.startsWith("#")) return [];
    // cat joins the lines of files that lack a final line feed, and the second key would pass for a comment.
    if (line.split(/\sAAAA/).length > 2)
      throw invalid(`line ${i + 1} has several keys: put each on a line of its own`);
    // A line of a .pub file has no name, so its comment serves as one.
    const [name = "", type = "", base64 = ""] = keyType.test(first)
      ? [rest.slice(1).join(" "), first, rest[0]]
      : [first, ...rest];
    if (!keyType.test(type) || approverName.exec(name)?.[0] !== name) {
      throw invalid(
        `line ${i + 1} must have the form NAME KEYTYPE BASE64. A name has up to 64 ASCII letters, digits and _.@+-, and no blank`,
      );
    }
    const key = `${type} ${base64}`;
    if (sshKeyMaterial(key) !== undefined) return [{ name, key }];
    throw invalid(
      `the key in line ${i + 1} is damaged, is wrapped, or is not of type ed25519, ecdsa (256 bits), ed25519-sk or ecdsa-sk`,
    );
  });
  if (approvers.length > 0) return approvers;
  throw invalid("it lists no approver: write one line NAME KEYTYPE BASE64 for each");
}
