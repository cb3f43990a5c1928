/**
 * @module PKCS #1 DigestInfo (RFC 8017 section 9.2, note 1). Only ten DER prefixes are valid, so a table
 * replaces a parser.
 */
import { concatBytes } from "../math/bytes.js";
import { hashes as hashNames, type Hash } from "../types.js";

interface HashInfo {
  readonly length: number;
  /** DER of `AlgorithmIdentifier` with NULL parameters, and the frame around it, up to the digest. */
  readonly prefix: Uint8Array;
  /** The same with absent parameters. */
  readonly barePrefix: Uint8Array;
}

const nistHashes = "06096086480165030402";

/** Bytes of a digest. */
export const hashLengths: Readonly<Record<Hash, number>> = {
  sha1: 20,
  sha224: 28,
  sha256: 32,
  sha384: 48,
  sha512: 64,
};

/** The supported hashes, under their Node.js names. */
export const hashInfos: Readonly<Record<Hash, HashInfo>> = {
  sha1: hashInfo("06052b0e03021a", hashLengths.sha1),
  sha224: hashInfo(`${nistHashes}04`, hashLengths.sha224),
  sha256: hashInfo(`${nistHashes}01`, hashLengths.sha256),
  sha384: hashInfo(`${nistHashes}02`, hashLengths.sha384),
  sha512: hashInfo(`${nistHashes}03`, hashLengths.sha512),
};

/** DigestInfo of a digest, with NULL parameters as RFC 8017 wants them. */
export function digestInfo(hash: Hash, digest: Uint8Array): Uint8Array {
  return concatBytes([hashInfos[hash].prefix, digest]);
}

/**
 * Parses a strict DER DigestInfo, or returns undefined. Parameters may be NULL or absent: RFC 8017 section 9.2
 * has verifiers accept both, and applications send both. The signed encoding always has NULL.
 */
export function parseDigestInfo(bytes: Uint8Array): { hash: Hash; digest: Uint8Array } | undefined {
  for (const hash of hashNames) {
    const { length, prefix, barePrefix } = hashInfos[hash];
    for (const expected of [prefix, barePrefix]) {
      if (bytes.length !== expected.length + length) continue;
      if (Buffer.compare(bytes.subarray(0, expected.length), expected) !== 0) continue;
      return { hash, digest: Uint8Array.from(bytes.subarray(expected.length)) };
    }
  }
  return undefined;
}

/** SEQUENCE { SEQUENCE { OID, NULL? }, OCTET STRING } up to the octets. */
function hashInfo(oid: string, length: number): HashInfo {
  const frame = (algorithm: Buffer): Uint8Array => {
    const inner = Uint8Array.of(0x30, algorithm.length);
    const octets = Uint8Array.of(0x04, length);
    const size = inner.length + algorithm.length + octets.length + length;
    return concatBytes([Uint8Array.of(0x30, size), inner, algorithm, octets]);
  };
  return {
    length,
    prefix: frame(Buffer.from(`${oid}0500`, "hex")),
    barePrefix: frame(Buffer.from(oid, "hex")),
  };
}
