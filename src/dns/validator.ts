/** @module Validates RRsets against their zone's DNSKEY RRset, as a resolver would (RFC 4035 §5.3). */
import { hash, type KeyObject } from "node:crypto";
import { unlessRefused } from "../base/errors.js";
import { keyTagOfData } from "./dnskey.js";
import { isSupportedAlgorithm, rsaAlgorithms, zoneKeyIn, type ZoneKey } from "./master-file.js";
import { labelsIn, nameInWire, typeOf, wireOf } from "./names.js";
import type { WireRecord } from "./query.js";
import { isRrsetSignatureBy, publicKeyIn } from "./verify-rrsig.js";

/** The validity period of an RRSIG. */
export interface Validity {
  readonly covered: string;
  readonly startMs: number;
  readonly endMs: number;
  /** The original TTL. */
  readonly ttlMs: number;
}

export interface ApexKey extends ZoneKey {
  readonly data: Buffer;
  /** Its signatures that verify, whether or not they are current. */
  readonly signed: Validity[];
}

export interface CheckedRrset {
  /** `unchecked`: an algorithm is not supported, or the RRSIGs would take too long to verify. */
  readonly fault: "unsigned" | "bogus" | "expired" | "premature" | "unchecked" | undefined;
  /** That of the verified RRSIG which lasts longest. Resolvers need only one. */
  readonly validity: Validity | undefined;
  /** The keys of its current RRSIGs, each as `ALGORITHM.TAG`. An algorithm rollover includes unpublished keys. */
  readonly signers: readonly string[];
  /** The RDATA of the published keys whose current RRSIGs could not be verified. */
  readonly unverified: readonly Buffer[];
  /** How long a resolver may keep it. */
  readonly ttlMs: number;
}

const headBytes = 18;
const mostSigners = 32;
/** A secondary zone is another party's, and colliding key tags or long exponents would let it use up a report's time. */
const mostVerifications = 16;
const mostExponentBytes = 8;
const [zoneFlag, revokeFlag, dnssecProtocol] = [0x1_00, 0x80, 3];

export class Validator {
  readonly zone: string;
  /** Those with a supported algorithm. */
  readonly keys: readonly ApexKey[];
  /** `ALGORITHM.TAG` of each key that resolvers may use. */
  readonly published: readonly string[];
  /** A hash of each signature that has verified, with its key and its RRset. */
  readonly proofs: Set<string> = new Set();
  readonly #usable: readonly Buffer[];
  readonly #nowMs: number;
  readonly #proven: readonly string[];
  readonly #publicKeys = new Map<Buffer, KeyObject | undefined>();

  /** `proven` are the `proofs` of an earlier validator, which save the arithmetic. */
  constructor(
    zone: string,
    records: readonly WireRecord[],
    nowMs: number,
    proven: readonly string[],
  ) {
    const dnskeys = rdatasOf(records, zone, "DNSKEY");
    this.zone = zone;
    this.#nowMs = nowMs;
    this.#proven = proven;
    this.#usable = dnskeys.filter(isUsable);
    this.published = this.#usable.map((data) => `${data[3]}.${keyTagOfData(data)}`);
    this.keys = dnskeys.flatMap((data): ApexKey[] => {
      const key = unlessRefused(() => zoneKeyIn(zone, data, 0));
      return key === undefined ? [] : [{ ...key, data, signed: [] }];
    });
  }

  check(records: readonly WireRecord[], owner: string, type: string): CheckedRrset {
    const [rdatas, nowMs] = [rdatasOf(records, owner, type), this.#nowMs];
    let left = mostVerifications;
    const rrsigs = rdatasOf(records, owner, "RRSIG").flatMap((data) => {
      const validity = validityIn(this.zone, data, nowMs);
      if (validity?.covered !== type) return [];
      const [algorithm, tag] = [data.readUInt8(2), data.readUInt16BE(16)];
      let isSkipped = !isSupportedAlgorithm(algorithm);
      const key = this.keys.find((one) => {
        if (one.algorithm !== algorithm || one.keyTag !== tag || !isUsable(one.data)) return false;
        isSkipped ||= hasLongExponent(one) || left-- <= 0;
        return !isSkipped && this.#verifies(one, data, owner, rdatas);
      });
      key?.signed.push(validity);
      const name = `${algorithm}.${tag}`;
      const isPublished = this.published.includes(name);
      return { validity, key, name, isPublished, isOpaque: isPublished && isSkipped };
    });
    const verified = rrsigs.flatMap(({ key, validity }) => (key === undefined ? [] : validity));
    const [validity] = verified.toSorted((a, b) => b.endMs - a.endMs);
    const current = rrsigs.filter((one) => isCurrent(one.validity, nowMs));
    const signers = current
      .filter((one) => one.key || one.isOpaque || !one.isPublished)
      .map(({ name }) => name);
    const ttl = records.find((one) => one.owner === owner && one.type === type)?.ttl ?? Infinity;
    const ttlMs = validity ? Math.min(1000 * ttl, validity.ttlMs, validity.endMs - nowMs) : 0;
    const opaque = current.filter((one) => one.isOpaque);
    const unverified = this.#usable.filter((_, i) =>
      opaque.some(({ name }) => name === this.published[i]),
    );
    const found = {
      validity,
      signers: [...new Set(signers)].slice(0, mostSigners),
      unverified,
      ttlMs,
    };
    // BIND gives up after one RRSIG that fails, even if another would verify.
    if (current.some((one) => one.isPublished && !one.isOpaque && !one.key))
      return { ...found, fault: "bogus" };
    if (current.some((one) => one.key)) return { ...found, fault: undefined };
    if (validity && opaque.length === 0)
      return { ...found, fault: validity.endMs < nowMs ? "expired" : "premature" };
    if (rrsigs.some(({ isOpaque }) => isOpaque)) return { ...found, fault: "unchecked" };
    return {
      ...found,
      fault: rrsigs.length === 0 || this.keys.length === 0 ? "unsigned" : "bogus",
    };
  }

  #verifies(key: ApexKey, rrsig: Buffer, name: string, rdatas: readonly Buffer[]): boolean {
    const [labels, count] = [labelsIn(name), rrsig.readUInt8(3)];
    if (count > labels.length) return false;
    // An RRSIG with fewer labels belongs to a wildcard.
    const owner =
      count < labels.length ? ["*", ...labels.slice(labels.length - count), ""].join(".") : name;
    const parts = [key.data, rrsig, ...rdatas].map((one) => one.toString("base64"));
    const proof = hash("sha256", `${parts.join()} ${owner}`, "base64url").slice(0, 22);
    if (!this.proofs.has(proof) && !this.#proven.includes(proof)) {
      const head = Buffer.concat([rrsig.subarray(0, headBytes), wireOf(this.zone)]);
      const publicKey = this.#publicKeys.getOrInsertComputed(key.data, publicKeyIn);
      const signature = rrsig.subarray(head.length);
      if (!publicKey || !isRrsetSignatureBy(publicKey, signature, { head, owner, rdatas }))
        return false;
    }
    this.proofs.add(proof);
    return true;
  }
}

function hasLongExponent({ algorithm, data }: ApexKey): boolean {
  return rsaAlgorithms.has(algorithm) && (data[4] || Infinity) > mostExponentBytes;
}

export function isCurrent({ startMs, endMs }: Validity, nowMs: number): boolean {
  return startMs <= nowMs && nowMs <= endMs;
}

/** Undefined unless `zone` has made the RRSIG. Its times are serial numbers (RFC 4034 §3.1.5). */
function validityIn(zone: string, rrsig: Buffer, nowMs: number): Validity | undefined {
  if (nameInWire(rrsig, headBytes)?.name !== zone) return undefined;
  const now = Math.floor(nowMs / 1000);
  const timeAt = (at: number): number => 1000 * (now + ((rrsig.readUInt32BE(at) - now) | 0));
  const [covered, ttlMs] = [typeOf(rrsig.readUInt16BE()), 1000 * rrsig.readUInt32BE(4)];
  return { covered, startMs: timeAt(12), endMs: timeAt(8), ttlMs };
}

/** RFC 4034 §2.1, and RFC 5011 §2.1. */
function isUsable(dnskey: Buffer): boolean {
  return (
    dnskey[2] === dnssecProtocol && (dnskey.readUInt16BE() & (zoneFlag | revokeFlag)) === zoneFlag
  );
}

function rdatasOf(records: readonly WireRecord[], owner: string, type: string): Buffer[] {
  const found = records.filter((one) => one.owner === owner && one.type === type);
  return [...new Map(found.map(({ data }) => [data.toString("latin1"), data])).values()];
}
