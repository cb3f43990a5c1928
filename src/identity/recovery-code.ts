/**
 * @module Recovery passphrases, which unlock a client's identity if the PIN is forgotten: 150 random bits in
 * unambiguous characters. A code is generated with the identity and shown once.
 */
import { randomInt } from "node:crypto";
import { HsmError } from "../base/errors.js";

/** Crockford's base 32: without I, L, O and U. */
const alphabet = "0123456789ABCDEFGHJKMNPQRSTVWXYZ";
const groups = 6;
const groupLength = 5;

/** Secret; as `XXXXX-XXXXX-…`. */
export function newRecoveryCode(): string {
  const letters = Array.from(
    { length: groups * groupLength },
    () => alphabet[randomInt(alphabet.length)],
  );
  return letters.join("").replace(/(.{5})(?=.)/g, "$1-");
}

/** Secret; 100 bits, in fewer than the 32 bytes at which BIND fails. */
export function newPin(): string {
  return newRecoveryCode().slice(0, 23);
}

/**
 * Normalises case, separators and look-alike characters.
 * @throws HsmError `ERR_WRONG_PIN` if the text is not a well-formed recovery passphrase
 */
export function normalizedRecoveryCode(
  text: string,
  what: string = "a recovery passphrase",
): string {
  const code = text.toUpperCase().replace(/[\s-]/g, "").replace(/O/g, "0").replace(/[IL]/g, "1");
  if (/^[0-9A-HJKMNP-TV-Z]{30}$/.test(code)) return code;
  throw new HsmError(
    "ERR_WRONG_PIN",
    `${what} consists of ${groups} groups of ${groupLength} letters and digits`,
  );
}
