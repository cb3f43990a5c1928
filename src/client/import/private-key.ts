/** @module A private key as the readers of key files return it, checked for consistency. Runs only in the dealer process. */
import type { KeyObject } from "node:crypto";
import type { RsaPrivateKey } from "../../scheme/index.js";
import { ellipticKeyOf, ellipticKindOf, type EllipticKey } from "./elliptic-key.js";
import { damaged, unsupported } from "./key-refusals.js";
import { HsmError } from "../../base/errors.js";

/** Secret. */
export type KeyInFile = (({ readonly kind: "rsa" } & RsaPrivateKey) | EllipticKey) & {
  /** The DNSSEC algorithm, if the file states it. */
  readonly algorithm?: number;
};

interface RsaFields extends RsaPrivateKey {
  readonly modulus: bigint;
  readonly privateExponent: bigint;
}

/** @throws HsmError for a key of another type, or an inconsistent one */
export function keyOfObject(key: KeyObject): KeyInFile {
  try {
    // This throws for an EC key whose number is out of range. Node.js aborts the process if it inspects such a key.
    key.export({ type: "pkcs8", format: "der" }).fill(0);
  } catch {
    throw damaged("the key's parameters are inconsistent");
  }
  const kind = ellipticKindOf(key);
  if (kind !== undefined) return requireKey(ellipticKeyOf(kind, key));
  const { asymmetricKeyType: type = "unknown", asymmetricKeyDetails: details } = key;
  if (type !== "rsa") throw unsupported(`of type ${[type, details?.namedCurve].join(" ").trim()}`);
  const { n, e, d, p, q } = key.export({ format: "jwk" });
  return rsaKeyOf({
    modulus: numberIn(n),
    publicExponent: numberIn(e),
    privateExponent: numberIn(d),
    p: numberIn(p),
    q: numberIn(q),
  });
}

/** @throws HsmError unless the fields are those of one key with two primes */
export function rsaKeyOf(fields: RsaFields): KeyInFile {
  const { modulus, privateExponent: d, p, q, publicExponent } = fields;
  const isInverse = [p, q].every(
    (prime) => prime > 2n && (publicExponent * d) % (prime - 1n) === 1n,
  );
  if (isInverse && p !== q && modulus > p * q && modulus % (p * q) === 0n) {
    throw new HsmError(
      "ERR_UNSUPPORTED_MECHANISM",
      "this RSA key has more than two primes, which the token does not support. It cannot be converted: roll the key over",
    );
  }
  const isKey = isInverse && p * q === modulus;
  return requireKey(isKey ? { kind: "rsa", p, q, publicExponent } : undefined);
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` for undefined */
export function requireKey<T>(key: T | undefined): T {
  if (key !== undefined) return key;
  throw damaged("the key's parameters are inconsistent");
}

/** A big-endian number in base64 or base64url. */
export function numberIn(text = ""): bigint {
  const bytes = Buffer.from(text, "base64");
  const number = numberOfBytes(bytes);
  bytes.fill(0);
  return number;
}

export function numberOfBytes(bytes: Buffer): bigint {
  return BigInt(`0x0${bytes.toString("hex")}`);
}
