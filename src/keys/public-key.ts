/** @module Converts a public key to DER, to a node:crypto object and to a DNSKEY. */
import { createPublicKey, type webcrypto, type KeyObject } from "node:crypto";
import { curveWith, ecdsaJwk } from "../dns/ecdsa-curves.js";
import { rsaKeyData, type Dnskey } from "../dns/dnskey.js";
import { fromBase64url, toBase64url } from "../base/util/encoding.js";

/** Big-endian. */
export interface RsaNumbers {
  readonly modulus: Uint8Array;
  readonly publicExponent: Uint8Array;
}

/** An RSA key's numbers, or an elliptic key's point: 32 bytes of RFC 8032, or an uncompressed point of X9.62. */
export type PublicNumbers = RsaNumbers | { readonly point: Uint8Array };

/** The DER of its SubjectPublicKeyInfo, as `thsm key show --pem` writes it in PEM. */
export function publicKeyDer(key: PublicNumbers): Uint8Array {
  return publicKeyObject(key).export({ type: "spki", format: "der" });
}

/** The public key for node:crypto. Also accepts a `KeyInfo`. node:crypto throws for a point that is not on the curve. */
export function publicKeyObject(key: PublicNumbers): KeyObject {
  return createPublicKey({ key: toJwk(key), format: "jwk" });
}

/** The key's DNSKEY as a KSK. An RSA key gets RSASHA512 if it may sign only SHA-512, and otherwise RSASHA256. */
export function dnskeyOf(key: KeyObject, hashes: readonly string[]): Dnskey {
  const { n, e, crv, x = "", y = "" } = key.export({ format: "jwk" });
  if (n === undefined || e === undefined) {
    const point = Buffer.concat([fromBase64url(x, "x"), fromBase64url(y, "y")]);
    return { flags: 257, algorithm: curveWith("name", crv)?.dnssec ?? 15, key: point };
  }
  const algorithm = hashes.join() === "sha512" ? 10 : 8;
  const data = rsaKeyData(fromBase64url(e, "exponent"), fromBase64url(n, "modulus"));
  return { flags: 257, algorithm, key: data };
}

function toJwk(key: PublicNumbers): webcrypto.JsonWebKey {
  if (!("point" in key)) {
    return { kty: "RSA", n: toBase64url(key.modulus), e: toBase64url(key.publicExponent) };
  }
  const { point } = key;
  if (point.length === 32) return { kty: "OKP", crv: "Ed25519", x: toBase64url(point) };
  return ecdsaJwk(point.subarray(1));
}
