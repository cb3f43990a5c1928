/** @module Determines whether a given DNSKEY made an RRSIG's signature. A key tag cannot show that: tags collide. */
import { constants, createPublicKey, publicDecrypt, verify, type KeyObject } from "node:crypto";
import { rsaHashes } from "./dnskey.js";
import { curveWith, ecdsaJwk } from "./ecdsa-curves.js";
import { rsaAlgorithms } from "./master-file.js";
import { wireOf } from "./names.js";

/** The record types that a KSK signs. */
export const keyRrsetTypes: ReadonlyMap<string, number> = new Map([
  ["DNSKEY", 48],
  ["CDS", 59],
  ["CDNSKEY", 60],
]);

const classIn = 1;

/** The public key in a DNSKEY's RDATA, which `zoneKeyOf` has accepted. Undefined if it is not a valid key. */
export function publicKeyIn(rdata: Buffer): KeyObject | undefined {
  const key = rdata.subarray(4);
  const part = (start: number, end?: number): string => key.toString("base64url", start, end);
  const algorithm = rdata.readUInt8(3);
  // RFC 3110: the exponent's length has one byte, or a zero byte and two more.
  const [start, length] = key[0] === 0 ? [3, key.readUInt16BE(1)] : [1, key[0] ?? 0];
  const jwk = rsaAlgorithms.has(algorithm)
    ? { kty: "RSA", e: part(start, start + length), n: part(start + length) }
    : curveWith("dnssec", algorithm) !== undefined
      ? ecdsaJwk(key)
      : { kty: "OKP", crv: "Ed25519", x: part(0) };
  try {
    return createPublicKey({ key: jwk, format: "jwk" });
  } catch {
    return undefined;
  }
}

/** An RSA signature reveals its key without the signed data: only that key turns it into a PKCS #1 v1.5 block. */
export function isRsaSignatureBy(key: KeyObject, signature: Buffer): boolean {
  try {
    return publicDecrypt({ key, padding: constants.RSA_PKCS1_PADDING }, signature).length > 0;
  } catch {
    return false;
  }
}

/**
 * Verifies a signature over an RRset whose RDATA is in canonical form (RFC 4034, section 3.1.8.1).
 * `head`: the RRSIG's RDATA without the signature.
 */
export function isRrsetSignatureBy(
  key: KeyObject,
  signature: Buffer,
  { head, owner, rdatas }: { head: Buffer; owner: string; rdatas: readonly Buffer[] },
): boolean {
  return isSignatureOf(key, signature, signedData(head, wireOf(owner), rdatas));
}

/** What an RRSIG with this `head` signs. `owner` is in wire format. */
export function signedData(head: Buffer, owner: Buffer, rdatas: readonly Buffer[]): Buffer {
  // Type, class and original TTL.
  const prefix = Buffer.concat([owner, head.subarray(0, 2), uint16(classIn), head.subarray(4, 8)]);
  const records = rdatas
    .toSorted((one, other) => one.compare(other))
    .flatMap((rdata) => [prefix, uint16(rdata.length), rdata]);
  return Buffer.concat([head, ...records]);
}

/** `signed` is a result of `signedData`. */
export function isSignatureOf(key: KeyObject, signature: Buffer, signed: Buffer): boolean {
  const curve = curveWith("openssl", key.asymmetricKeyDetails?.namedCurve);
  const hash =
    curve?.hash ?? (key.asymmetricKeyType === "rsa" ? rsaHashes.get(signed[2] ?? 0) : null);
  return verify(hash, signed, { key, dsaEncoding: "ieee-p1363" }, signature);
}

function uint16(value: number): Buffer {
  return Buffer.of(value >> 8, value & 0xff);
}
