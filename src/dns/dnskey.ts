/** @module DNSKEY records (RFC 4034 §2.1), their key tags and their DS records. */
import { createHash } from "node:crypto";
import { absolute, wireOf } from "./names.js";

export interface Dnskey {
  /** 256 for a ZSK, 257 for a KSK, plus 128 if revoked. */
  readonly flags: number;
  readonly algorithm: number;
  /** The public key in its algorithm's DNSKEY encoding. */
  readonly key: Uint8Array;
}

/** The hash that each RSA algorithm signs, with the most common algorithm first. */
export const rsaHashes: ReadonlyMap<number, "sha1" | "sha256" | "sha512"> = new Map([
  [8, "sha256"],
  [10, "sha512"],
  [7, "sha1"],
  [5, "sha1"],
]);

/**
 * `dnskey` with each algorithm that its key may have. The token does not store the DNSSEC algorithm, so an RSA key may have
 * any that its policy can sign with.
 */
export function possibleDnskeys(
  dnskey: Dnskey,
  policy: { readonly encodings: readonly string[]; readonly hashes: readonly string[] },
): Dnskey[] {
  if (!rsaHashes.has(dnskey.algorithm)) return [dnskey];
  const { encodings, hashes } = policy;
  const canSign = (hash: string): boolean =>
    encodings.includes("raw") || (encodings.includes("pkcs1v15") && hashes.includes(hash));
  return [...rsaHashes].flatMap(([algorithm, hash]) =>
    canSign(hash) ? [{ ...dnskey, algorithm }] : [],
  );
}

export function keyTagOf(dnskey: Dnskey): number {
  return keyTagOfData(dataOf(dnskey));
}

/** The key's DS record with SHA-256 (RFC 4509), in master file format. */
export function dsOf(zone: string, dnskey: Dnskey): string {
  const digest = dsDigestOf(zone, dnskey);
  const owner = absolute(zone, ".");
  return `${owner} DS ${keyTagOf(dnskey)} ${dnskey.algorithm} 2 ${digest.toUpperCase()}`;
}

/** In master file format. */
export function dnskeyRecordOf(zone: string, { flags, algorithm, key }: Dnskey): string {
  return `${absolute(zone, ".")} DNSKEY ${flags} 3 ${algorithm} ${Buffer.from(key).toString("base64")}`;
}

/** Lower-case hex. */
export function dsDigestOf(zone: string, dnskey: Dnskey, hash: string = "sha256"): string {
  return createHash(hash).update(wireOf(zone)).update(dataOf(dnskey)).digest("hex");
}

/** The inverse of `dataOf`. */
export function dnskeyIn(data: Buffer): Dnskey {
  return { flags: data.readUInt16BE(), algorithm: data.readUInt8(3), key: data.subarray(4) };
}

/** The record's RDATA. */
export function dataOf({ flags, algorithm, key }: Dnskey): Buffer {
  return Buffer.concat([Uint8Array.of(flags >> 8, flags & 0xff, 3, algorithm), key]);
}

/** An RSA key's bytes (RFC 3110). Both numbers are big-endian, without leading zeros. */
export function rsaKeyData(publicExponent: Uint8Array, modulus: Uint8Array): Uint8Array {
  // Exponents of more than 255 bytes have another form, which nobody uses.
  return Buffer.concat([Uint8Array.of(publicExponent.length), publicExponent, modulus]);
}

/** The key tag of a DNSKEY's RDATA (RFC 4034, appendix B). */
export function keyTagOfData(data: Buffer): number {
  let sum = 0;
  for (const [index, byte] of data.entries()) sum += index % 2 === 0 ? byte << 8 : byte;
  return (sum + ((sum >>> 16) & 0xffff)) & 0xffff;
}

/** A key with the SEP flag counts as a KSK (RFC 4034 §2.1.1). */
export function roleByFlags(flags: number): "KSK" | "ZSK" {
  return (flags & 1) === 1 ? "KSK" : "ZSK";
}
