/** @module Verifies a signature locally with the public key. */
import { constants, publicEncrypt, verify } from "node:crypto";
import { isEcdsa } from "../dns/ecdsa-curves.js";
import { HsmError } from "../base/errors.js";
import { publicKeyObject } from "../keys/public-key.js";
import { encodeMessage, encodingsOf, pssSaltOf, verifyDigest } from "../scheme/index.js";
import type { KeyInfo, SignInput } from "./api.js";

/**
 * The public numbers of an RSA key, or the algorithm and point of an elliptic-curve key. A
 * `KeyInfo` can be used.
 */
export type PublicKey = Pick<KeyInfo, "modulus" | "modulusBits" | "publicExponent"> &
  Partial<Pick<KeyInfo, "algorithm" | "point">>;

/**
 * Verifies a signature locally. For PSS, any salt length is accepted unless `input.saltLength` is
 * set.
 * @throws HsmError `ERR_UNSUPPORTED_MECHANISM` or `ERR_INVALID_ARGUMENT` if this type of key cannot
 *   sign the input
 */
export function verifySignature(
  key: PublicKey,
  input: Omit<SignInput, "keyId">,
  signature: Uint8Array,
): boolean {
  const { encoding, hash, saltLength, data } = input;
  const { algorithm = "rsa", point } = key;
  if (!encodingsOf[algorithm].includes(encoding)) {
    const text = `${algorithm} keys do not support the encoding ${encoding}`;
    throw new HsmError("ERR_UNSUPPORTED_MECHANISM", text);
  }
  if (isEcdsa(algorithm)) return verifyDigest(point ?? new Uint8Array(), data, signature);
  if (algorithm === "ed25519") return verifyMessage(point ?? new Uint8Array(), data, signature);
  const opened = open(key, signature);
  if (opened === undefined) return false;
  if (encoding !== "pss") return opened.equals(encodeMessage(key, input));
  const salt = hash === undefined ? undefined : pssSaltOf(hash, key, opened);
  if (salt === undefined || (saltLength ?? salt.length) !== salt.length) return false;
  return opened.equals(encodeMessage(key, { ...input, salt }));
}

function verifyMessage(point: Uint8Array, message: Uint8Array, signature: Uint8Array): boolean {
  try {
    return verify(null, message, publicKeyObject({ point }), signature);
  } catch (cause) {
    throw new HsmError("ERR_INVALID_ARGUMENT", "expected a point on the curve", { cause });
  }
}

/** Computes y^e mod N. Undefined unless the signature is as long as N and less than N. */
function open(key: PublicKey, signature: Uint8Array): Buffer | undefined {
  if (signature.length !== key.modulus.length) return undefined;
  const { modulus, publicExponent } = key;
  const known = publicKeyObject({ modulus, publicExponent });
  const options = { key: known, padding: constants.RSA_NO_PADDING };
  try {
    return publicEncrypt(options, signature);
  } catch {
    return undefined;
  }
}
