/**
 * @module Checks the data that an RRSIG signs (RFC 4034 §3.1.8.1): its RDATA without the signature, then a
 * canonical RRset.
 */
import { maxNameBytes, nameEnd, nameInWire } from "./names.js";

/** Before the signer's name: type covered, algorithm, labels, TTL, expiration, inception, key tag. */
const headLength = 18;
/** Between a record's name and its data: type, class, TTL, length. */
const fieldsLength = 10;
const classIn = 1;
const ed25519 = 15;

/**
 * The type is the first two bytes of what is signed. With any type allowed, a certificate (0x30…) or the signed attributes
 * of CMS (0x31…) can also be an RRset. These ranges cover IANA's assignments with room to grow, and private use.
 */
const typeRanges = [
  [0x0001, 0x0fff],
  [0x8000, 0x80ff],
  [0xff00, 0xfffe],
] as const;

/** Nodes of 0.2.0 limit neither the type nor the length of the owner's name, so an audit cannot hold those against a node. */
export type ZoneRules = "current" | "0.2.0";

/**
 * Describes why the bytes are not an RRset that a key may sign for the zone, or returns undefined if they are.
 * Runs on the main thread before any rate limit, so its time must be linear in the input.
 */
export function rrsetFault(
  bytes: Uint8Array,
  zone: string,
  rules: ZoneRules = "current",
  algorithm: number = ed25519,
): string | undefined {
  const data = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  const signer = data.length > headLength ? nameInWire(data, headLength) : undefined;
  if (signer === undefined) return "not an RRset";
  if (data[2] !== algorithm) return `not an RRset with algorithm ${algorithm}`;
  if (signer.name !== zone) return `an RRset with the signer name ${signer.name}`;
  const [type, ttl] = [data.readUInt16BE(0), data.readUInt32BE(4)];
  let owner: Buffer | undefined;
  let previous: Buffer | undefined;
  for (let at = signer.end; at < data.length;) {
    const end = nameEnd(data, at);
    if (end === undefined || end + fieldsLength > data.length) return "a truncated RRset";
    const own = data.subarray(at, end);
    at = end + fieldsLength + data.readUInt16BE(end + 8);
    if (at > data.length) return "a truncated RRset";
    const isOfSet =
      own.equals(owner ?? own) &&
      data.readUInt16BE(end) === type &&
      data.readUInt16BE(end + 2) === classIn &&
      data.readUInt32BE(end + 4) === ttl;
    if (!isOfSet) return "a list of records that do not form one RRset";
    const record = data.subarray(end + fieldsLength, at);
    // Canonical order, without duplicates. Any other order would have a different signature.
    if (previous !== undefined && previous.compare(record) >= 0)
      return "an RRset that is not in canonical order";
    owner = own;
    previous = record;
  }
  if (owner === undefined) return "an empty RRset";
  const labels = labelsAbove(owner, data.subarray(headLength, signer.end));
  if (labels === undefined) return `an RRset outside ${zone}`;
  if (labels !== data[3]) return "an RRset with a wrong label count";
  if (rules === "0.2.0") return undefined;
  if (owner.length > maxNameBytes)
    return `an RRset whose owner name is longer than ${maxNameBytes} bytes`;
  const isKnownType = typeRanges.some(([min, max]) => type >= min && type <= max);
  return isKnownType ? undefined : `an RRset of the unassigned type ${type}`;
}

/** The type covered and the expiration of data that `rrsetFault` has accepted. */
export function rrsigHead(bytes: Uint8Array): { type: number; expiration: number } {
  const head = new DataView(bytes.buffer, bytes.byteOffset, headLength);
  return { type: head.getUint16(0), expiration: head.getUint32(8) };
}

/** The label count as in an RRSIG, without a leading `*`. Undefined if the name is outside the zone. */
function labelsAbove(name: Buffer, zone: Buffer): number | undefined {
  const wanted = lowerCase(zone);
  const isWildcard = name[0] === 1 && name[1] === 0x2a;
  let labels = isWildcard ? -1 : 0;
  let isInside = false;
  for (let at = 0; ; at += 1 + (name[at] ?? 0)) {
    isInside ||= name.length - at === wanted.length && lowerCase(name.subarray(at)).equals(wanted);
    if ((name[at] ?? 0) === 0) return isInside ? labels : undefined;
    labels++;
  }
}

/** Length bytes are below 64, so they are never mistaken for letters. */
function lowerCase(name: Buffer): Buffer {
  return Buffer.from(name.map((byte) => (byte >= 0x41 && byte <= 0x5a ? byte + 0x20 : byte)));
}
