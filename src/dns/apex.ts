/** @module A zone's apex: its serial, the keys that sign its SOA and DNSKEY RRsets, and the parent's DS records. */
import { createHash } from "node:crypto";
import { keyTagOfData } from "./dnskey.js";
import { keyRdataOf, rrsigHeadOf, rrsigOf, zoneRecords } from "./master-file.js";
import { typeNumber, wireOf } from "./names.js";
import { rcodes, type Answer, type WireRecord } from "./query.js";
import { Validator, type ApexKey, type CheckedRrset } from "./validator.js";

interface Apex {
  readonly validator: Validator;
  /** Those with a supported algorithm. */
  readonly keys: readonly ApexKey[];
  readonly rrsets: readonly [dnskey: CheckedRrset, soa: CheckedRrset];
}

const sha1 = 1;
const digests: ReadonlyMap<number, string> = new Map([
  [sha1, "sha1"],
  [2, "sha256"],
  [4, "sha384"],
]);

/** `records` may include others, and duplicates. `proven` is as for `Validator`. */
export function validateApex(
  zone: string,
  records: readonly WireRecord[],
  nowMs: number,
  proven: readonly string[] = [],
): Apex {
  const validator = new Validator(zone, records, nowMs, proven);
  const check = (type: string): CheckedRrset => validator.check(records, zone, type);
  return { validator, keys: validator.keys, rrsets: [check("DNSKEY"), check("SOA")] };
}

/** Undefined unless the records include the zone's SOA record. */
export function serialOf(zone: string, records: readonly WireRecord[]): number | undefined {
  const soa = records.find(({ owner, type }) => owner === zone && type === "SOA")?.data;
  return soa === undefined || soa.length < 22 ? undefined : soa.readUInt32BE(soa.length - 20);
}

/** The RDATA of the zone's NS records, in base64. */
export function nameServersIn(zone: string, records: readonly WireRecord[]): string[] {
  return records.flatMap(({ owner, type, data }) =>
    owner === zone && type === "NS" ? data.toString("base64") : [],
  );
}

/** Undefined if the reply does not show whether the parent has a DS record, as a referral or an answer from the zone itself. */
export function dsRecordsIn(answer: Answer, zone: string): WireRecord[] | undefined {
  if (!(answer instanceof Object)) return undefined;
  const { rcode, records } = answer;
  if (rcode !== rcodes.noError && rcode !== rcodes.nxdomain) return undefined;
  const ds = records.filter(({ owner, type }) => owner === zone && type === "DS");
  const isDenied = records.some(
    ({ owner, type }) => type === "SOA" && (owner !== zone || zone === "."),
  );
  return ds.length > 0 || isDenied ? ds : undefined;
}

/** Resolvers ignore unknown digest types, and SHA-1 beside a better one (RFC 4509 §3). */
export function usableDs(dsRecords: readonly Buffer[]): Buffer[] {
  const known = dsRecords.filter((ds) => digests.has(ds[3] ?? 0));
  const isOutdone = (ds: Buffer): boolean =>
    ds[3] === sha1 && known.some((other) => other[3] !== sha1);
  return known.filter((ds) => !isOutdone(ds));
}

/** Whether a resolver that has these DS records accepts one of the keys. Without a usable record, it does not validate. */
export function isAnchored(
  keys: readonly Pick<ApexKey, "owner" | "data">[],
  dsRecords: readonly Buffer[],
): boolean {
  const matches = usableDs(dsRecords).map((ds) =>
    keys.some(
      ({ owner, data }) =>
        ds.readUInt16BE() === keyTagOfData(data) &&
        ds[2] === data[3] &&
        createHash(digests.get(ds[3] ?? 0) ?? "")
          .update(wireOf(owner))
          .update(data)
          .digest()
          .equals(ds.subarray(4)),
    ),
  );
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
