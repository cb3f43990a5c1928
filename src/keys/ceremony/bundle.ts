/** @module Decides whether a statement covers the data of an RRSIG (RFC 4034 §3.1.8.1). */
import { wireOf } from "../../dns/names.js";
import {
  isSameKey,
  statementKeyOf,
  type Bundle,
  type SignStatement,
  type StatementKey,
} from "./statement.js";

export const bundleTypes = { DNSKEY: 48, CDS: 59, CDNSKEY: 60 } as const;

/** The RDATA with which a zone asks its parent to delete the DS records (RFC 8078 §4, with erratum 5049). */
export const deletionData: ReadonlyMap<number, Buffer> = new Map([
  [bundleTypes.CDS, Buffer.of(0, 0, 0, 0, 0)],
  [bundleTypes.CDNSKEY, Buffer.of(0, 0, 3, 0, 0)],
]);

const headLength = 18;

export function cdsDataOf({ tag, algorithm, digest }: StatementKey): Buffer {
  return Buffer.concat([Buffer.of(tag >> 8, tag & 0xff, algorithm, 2), Buffer.from(digest, "hex")]);
}

/** The bytes that the statement's key signs for an RRset at the apex. `records` has the RDATA, in any order. */
export function signedDataOf(
  { zone, key }: Pick<SignStatement, "zone" | "key">,
  { inception, expiration, ttl }: Pick<Bundle, "inception" | "expiration" | "ttl">,
  type: number,
  records: readonly Uint8Array[],
): Buffer {
  const apex = wireOf(zone);
  let labels = 0;
  for (let at = 0; apex.readUInt8(at) > 0; at += 1 + apex.readUInt8(at)) labels++;
  const head = Buffer.alloc(headLength);
  head.writeUInt16BE(type);
  head.set([key.algorithm, labels], 2);
  for (const [i, value] of [ttl, expiration, inception].entries())
    head.writeUInt32BE(value, 4 + 4 * i);
  head.writeUInt16BE(key.tag, 16);
  const rrset = records
    .toSorted((one, other) => Buffer.compare(one, other))
    .flatMap((data) => {
      const fields = Buffer.alloc(10);
      fields.writeUInt16BE(type);
      fields.writeUInt16BE(1, 2);
      fields.writeUInt32BE(ttl, 4);
      fields.writeUInt16BE(data.length, 8);
      return [apex, fields, data];
    });
  return Buffer.concat([head, apex, ...rrset]);
}

/**
 * The key set that has exactly this RRset and these RRSIG fields. The data is rebuilt from the statement and compared, so no
 * byte escapes the check.
 */
export function findCoveringBundle(statement: SignStatement, data: Buffer): Bundle | undefined {
  if (data.length < headLength) return undefined;
  const bundle = statement.bundles.find(({ inception }) => inception === data.readUInt32BE(12));
  if (bundle === undefined) return undefined;
  const type = data.readUInt16BE();
  const records = approvedRecords(statement, bundle, type, data);
  if (records.length === 0 || !records.every((one) => one !== undefined)) return undefined;
  return signedDataOf(statement, bundle, type, records).equals(data) ? bundle : undefined;
}

/** A statement has only the digests of keys, so their RDATA comes from `data`. A key that `data` lacks is undefined. */
function approvedRecords(
  { zone, dnskeys }: SignStatement,
  { keys, cds }: Bundle,
  type: number,
  data: Buffer,
): (Buffer | undefined)[] {
  const tags = type === bundleTypes.DNSKEY ? keys : deletionData.has(type) ? cds : [];
  if (tags === "delete") return [deletionData.get(type)];
  const approved = dnskeys.filter(({ tag }) => tags.includes(tag));
  if (type === bundleTypes.CDS) return approved.map(cdsDataOf);
  const offered = splitRecords(data, wireOf(zone).length, approved.length)
    .filter((record) => record.length > 4 && record[2] === 3)
    .map((record) => {
      const dnskey = {
        flags: record.readUInt16BE(),
        algorithm: record.readUInt8(3),
        key: record.subarray(4),
      };
      return { record, key: statementKeyOf(zone, dnskey) };
    });
  return approved.map((one) => offered.find(({ key }) => isSameKey(one, key))?.record);
}

/** The RDATA of the first records, on the assumption that all names have the length of the apex. */
function splitRecords(data: Buffer, nameLength: number, count: number): Buffer[] {
  const records: Buffer[] = [];
  let at = headLength + nameLength;
  while (records.length < count && (at += nameLength + 10) <= data.length) {
    const end = at + data.readUInt16BE(at - 2);
    records.push(data.subarray(at, end));
    at = end;
  }
  return records;
}
