/** @module A public key in the forms that others know: OpenSSL's DER, node:crypto's object, and a zone's DNSKEY. */
import { createPublicKey, type JsonWebKey, type KeyObject } from "node:crypto";
import { rsaKeyData, type Dnskey } from "../dns/dnskey.js";
import { fromBase64url, toBase64url } from "../util/encoding.js";

/** Big-endian. */
export interface RsaNumbers {
  readonly modulus: Uint8Array;
  readonly publicExponent: Uint8Array;
}

/** An RSA key's numbers, or an elliptic key's point: 32 bytes of RFC 8032, or 65 of X9.62 on P-256. */
export type PublicNumbers = RsaNumbers | { readonly point: Uint8Array };

/** The DER of its SubjectPublicKeyInfo, as `thsm key show --pem` writes it in PEM. */
export function publicKeyDer(key: PublicNumbers): Uint8Array {
  return publicKeyObject(key).export({ type: "spki", format: "der" });
}

/** The key as node:crypto knows it, which throws for a point that is on no curve. A `KeyInfo` will do. */
export function publicKeyObject(key: PublicNumbers): KeyObject {
  return createPublicKey({ key: jwkOf(key), format: "jwk" });
}

/**
 * Its DNSKEY as a KSK. An RSA key's algorithm follows from the hashes that it may sign: RSASHA512 when none but that, else
 * RSASHA256.
 */
export function dnskeyOf(key: KeyObject, hashes: readonly string[]): Dnskey {
  const { n, e, x = "", y = "" } = key.export({ format: "jwk" });
  if (n === undefined || e === undefined) {
    const point = Buffer.concat([fromBase64url(x, "x"), fromBase64url(y, "y")]);
    return { flags: 257, algorithm: y === "" ? 15 : 13, key: point };
  }
  const algorithm = hashes.join() === "sha512" ? 10 : 8;
  const data = rsaKeyData(fromBase64url(e, "exponent"), fromBase64url(n, "modulus"));
  return { flags: 257, algorithm, key: data };
}

function jwkOf(key: PublicNumbers): JsonWebKey {
  if (!("point" in key)) {
    return { kty: "RSA", n: toBase64url(key.modulus), e: toBase64url(key.publicExponent) };
  }
  const { point } = key;
  if (point.length === 32) return { kty: "OKP", crv: "Ed25519", x: toBase64url(point) };
  const [x, y] = [point.subarray(1, 33), point.subarray(33)];
  return { kty: "EC", crv: "P-256", x: toBase64url(x), y: toBase64url(y) };
}
