/** @module Validates a zone's SOA and DNSKEY RRsets as a resolver would (RFC 4035 §5.3), and tells which keys sign them. */
import { createHash, hash } from "node:crypto";
import { unlessRefused } from "../errors.js";
import { keyTagOfData } from "./dnskey.js";
import {
  keyRdataOf,
  rrsigHeadOf,
  rsaAlgorithms,
  rrsigOf,
  zoneKeyIn,
  zoneRecords,
  type ZoneKey,
} from "./master-file.js";
import { nameInWire, typeNumber, typeOf, wireOf } from "./names.js";
import type { WireRecord } from "./query.js";
import { isRrsetSignatureBy, publicKeyIn } from "./verify-rrsig.js";

/** The validity period of an RRSIG. */
export interface Validity {
  readonly covered: string;
  readonly startMs: number;
  readonly endMs: number;
}

export interface ApexKey extends ZoneKey {
  readonly data: Buffer;
  /** Its signatures that verify, whether or not they are current. */
  readonly signed: Validity[];
}

export interface Apex {
  readonly fault: "unsigned" | "bogus" | "expired" | "premature" | undefined;
  /** Those with a supported algorithm. */
  readonly keys: readonly ApexKey[];
  /** A hash of each signature that verifies, with its key and its RRset. */
  readonly proofs: readonly string[];
}

const headBytes = 18;
const mostRecords = 32;
/** A secondary zone is another party's, and colliding key tags or long exponents would let it use up a report's time. */
const mostVerifications = 16;
const mostExponentBytes = 8;
const digests: ReadonlyMap<number, string> = new Map([
  [1, "sha1"],
  [2, "sha256"],
  [4, "sha384"],
]);

/** `records` may include others, and duplicates. `proven` are the `proofs` of an earlier call, which save the arithmetic. */
export function validateApex(
  zone: string,
  records: readonly WireRecord[],
  nowMs: number,
  proven: readonly string[] = [],
): Apex {
  const proofs: string[] = [];
  let left = mostVerifications;
  const own = records.filter(({ owner }) => owner === zone);
  const rrset = (wanted: string): Buffer[] => {
    const found = own.flatMap(({ type, data }) => (type === wanted ? data : []));
    return [...new Map(found.map((data) => [data.toString("latin1"), data])).values()];
  };
  const keys = rrset("DNSKEY")
    .slice(0, mostRecords)
    .flatMap((data): ApexKey[] => {
      const key = unlessRefused(() => zoneKeyIn(zone, data, 0));
      return key === undefined ? [] : [{ ...key, data, signed: [] }];
    });
  const all = rrset("RRSIG").flatMap((data) => {
    const validity = validityIn(zone, data, nowMs);
    return validity === undefined ? [] : { validity, data };
  });
  const faults = ["DNSKEY", "SOA"].map((type): Apex["fault"] => {
    const [rrsigs, rdatas] = [all.filter(({ validity }) => validity.covered === type), rrset(type)];
    if (rrsigs.length === 0 || keys.length === 0) return "unsigned";
    const verified = rrsigs.slice(0, mostRecords).flatMap(({ validity, data }) => {
      const signer = keys.find((key) => {
        if (data[2] !== key.algorithm || data.readUInt16BE(16) !== key.keyTag || left-- <= 0)
          return false;
        const parts = [key.data, data, ...rdatas].map((one) => one.toString("base64"));
        const proof = hash("sha256", parts.join(), "base64url").slice(0, 22);
        return (proven.includes(proof) || isSignedBy(key, data, rdatas)) && proofs.push(proof) > 0;
      });
      signer?.signed.push(validity);
      return signer === undefined ? [] : validity;
    });
    if (verified.length === 0) return "bogus";
    if (verified.every(({ endMs }) => endMs < nowMs)) return "expired";
    return verified.some((one) => isCurrent(one, nowMs)) ? undefined : "premature";
  });
  return { fault: faults.find((one) => one !== undefined), keys, proofs };
}

export function isCurrent({ startMs, endMs }: Validity, nowMs: number): boolean {
  return startMs <= nowMs && nowMs <= endMs;
}

/** Undefined unless `zone` has made the RRSIG. Its times are serial numbers (RFC 4034 §3.1.5). */
export function validityIn(zone: string, rrsig: Buffer, nowMs: number): Validity | undefined {
  if (nameInWire(rrsig, headBytes)?.name !== zone) return undefined;
  const now = Math.floor(nowMs / 1000);
  const timeAt = (at: number): number => 1000 * (now + ((rrsig.readUInt32BE(at) - now) | 0));
  return { covered: typeOf(rrsig.readUInt16BE()), startMs: timeAt(12), endMs: timeAt(8) };
}

function isSignedBy(key: ApexKey, rrsig: Buffer, rdatas: readonly Buffer[]): boolean {
  const { owner, algorithm, data } = key;
  if (rsaAlgorithms.has(algorithm) && (data[4] || Infinity) > mostExponentBytes) return false;
  const head = Buffer.concat([rrsig.subarray(0, headBytes), wireOf(owner)]);
  const publicKey = publicKeyIn(data);
  return (
    publicKey !== undefined &&
    isRrsetSignatureBy(publicKey, rrsig.subarray(head.length), { head, owner, rdatas })
  );
}

/** Whether a resolver that has these DS records accepts one of the keys. Without a usable record, it does not validate. */
export function isAnchored(
  keys: readonly Pick<ApexKey, "owner" | "data">[],
  dsRecords: readonly Buffer[],
): boolean {
  const matches = dsRecords.flatMap((ds) => {
    const digest = digests.get(ds[3] ?? 0);
    if (digest === undefined) return [];
    return keys.some(
      ({ owner, data }) =>
        ds.readUInt16BE() === keyTagOfData(data) &&
        ds[2] === data[3] &&
        createHash(digest).update(wireOf(owner)).update(data).digest().equals(ds.subarray(4)),
    );
  });
  return matches.length === 0 || matches.includes(true);
}

/**
 * The SOA, DNSKEY and RRSIG records among the lines of a master file, in which an SOA record's times are plain numbers.
 * @throws HsmError `ERR_INVALID_ARGUMENT`
 */
export async function apexRecordsIn(lines: Iterable<string>): Promise<WireRecord[]> {
  const records: WireRecord[] = [];
  for await (const record of zoneRecords(lines)) {
    const { owner, type, data } = record;
    const add = (...parts: Buffer[]): unknown =>
      records.push({ owner, type, data: Buffer.concat(parts) });
    if (type === "DNSKEY") add(keyRdataOf(record));
    if (type === "SOA") {
      const numbers = data.slice(2).map((one) => Number(one).toString(16).padStart(8, "0"));
      add(...data.slice(0, 2).map(wireOf), Buffer.from(numbers.join(""), "hex"));
    }
    if (type === "RRSIG") {
      const { covered, signature } = rrsigOf(record);
      add(rrsigHeadOf(record, typeNumber(covered) ?? 0), Buffer.from(signature, "base64url"));
    }
  }
  return records;
}
