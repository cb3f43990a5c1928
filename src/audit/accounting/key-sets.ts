/** @module Fetches a zone's DNSKEY, CDS and CDNSKEY RRsets, records their keys, and finds the requests that sign them. */
import { isAnchored, usableDs } from "../../dns/apex.js";
import { dnskeyIn, dsDigestOf, keyTagOfData } from "../../dns/dnskey.js";
import { zoneKeyIn } from "../../dns/master-file.js";
import { labelsIn, typeNumber, wireOf } from "../../dns/names.js";
import { Observer, readApex } from "../../dns/observer.js";
import type { WireRecord } from "../../dns/query.js";
import { keyRrsetTypes, signedData } from "../../dns/verify-rrsig.js";
import { unlessRefused } from "../../base/errors.js";
import { dayMs } from "../../base/util/durations.js";
import { idOfSigned, inceptionOffsets, setPeriod } from "./inputs.js";
import { publicIdOf, type KeySet, type SeenKey, type Use, type ZoneState } from "./ksk-state.js";

const [soaType, dnskeyType, cdsType, cdnskeyType] = [6, 48, 59, 60];
/** A compromised signer can serve other sets in every round. */
const most = { sets: 32, records: 32, bytes: 1100, periods: 8, flags: 3, keys: 200 };
const totalMs = 25_000;
/** A key that returns after this long is new again. It may be a retired key that was stolen. */
export const absenceMs = 300_000;
/** How long other servers may keep a key that one has withdrawn. A standby that is cut off looks like an intruder who does so. */
const lagMs = 30 * dayMs;
/** How many seconds a signing run may take to reach the KSK, and how far the clocks may differ. */
const [slower, skew] = [600, 60];

/** Asks each server once, and records what it serves. `turns` has the zone at which each server's last round ran out of time. */
export async function pollZones(
  servers: ReadonlyMap<string, readonly string[]>,
  zones: Readonly<Record<string, ZoneState>>,
  turns: Map<string, string>,
  now: () => number,
): Promise<void> {
  for (const zone of Object.values(zones)) {
    [zone.silent, zone.isDenied] = [[], false];
    for (const key of zone.keys)
      if (key.seenMs <= (zone.seenMs ?? 0) - absenceMs) key.isWithdrawn = true;
  }
  const poll = async (address: string): Promise<void> => {
    const all = [...servers].flatMap(([name, own]) => (own.includes(address) ? name : []));
    const later = all.splice(0, all.indexOf(turns.get(address) ?? ""));
    const names = [...all, ...later];
    const lists = names.map((name) => {
      const mayHaveCsk = zones[name]?.hasCsk ?? !zones[name]?.seenMs;
      const types = [...keyRrsetTypes.values(), ...(mayHaveCsk ? [soaType] : [])];
      return types.map((type) => ({ name, type }));
    });
    const answers = await new Observer([address], totalMs).ask(lists);
    turns.set(address, names.find((_, i) => answers[i]?.includes(undefined)) ?? "");
    for (const [i, name] of names.entries()) {
      const [zone, replies = []] = [zones[name], answers[i]];
      // A zone's answers count only together, so that a CSK is never seen without what it signs.
      if (zone === undefined || replies.includes(undefined)) continue;
      let dnskeys: Buffer[] = [];
      for (const [at, { type }] of lists[i]?.entries() ?? []) {
        const found = readApex(name, replies[at]);
        const own = typeof found === "string" ? [] : found;
        const isAnswered = found !== "no-answer" && found !== "servfail";
        if (type === soaType) {
          noteCsk(zone, dnskeys, own);
          continue;
        }
        const datas = own.filter((one) => typeNumber(one.type) === type).map(({ data }) => data);
        const isServed = datas.length > 0;
        if (isServed && !record(name, zone, type, datas, own, address, now()))
          zone.rejectedMs ??= now();
        if (type !== dnskeyType) continue;
        dnskeys = datas;
        if (isServed) noteServed(zone, address, now());
        else zone.silent.push(address);
        zone.isDenied ||= isAnswered && !isServed && zone.servers?.[address]?.isSigner === false;
      }
    }
  };
  await Promise.all([...new Set([...servers.values()].flat())].map(poll));
  for (const zone of Object.values(zones)) {
    if (zone.hasCsk) [zone.keys, zone.sets] = [[], []];
    const recent = zone.sets.filter(({ seenMs }) => seenMs > (zone.seenMs ?? 0) - dayMs);
    zone.sets = recent.toSorted((a, b) => b.seenMs - a.seenMs).slice(0, most.sets);
  }
}

/** One server withdraws a key for all, because a compromised signer can name any number of servers that keep it. */
function noteServed(zone: ZoneState, address: string, nowMs: number): void {
  zone.seenMs = nowMs;
  for (const key of zone.keys)
    if (nowMs - (key.servedMs?.[address] ?? nowMs) >= lagMs)
      [key.isWithdrawn, key.servedMs] = [true, {}];
}

/**
 * One server on which no KSK signs the SOA RRset decides for good, so that no signer can end the accounting by claiming a CSK.
 * Only that server's own `dnskeys` count, because another server can make any key a KSK.
 */
function noteCsk(
  zone: ZoneState,
  dnskeys: readonly Buffer[],
  records: readonly WireRecord[],
): void {
  const tags = records.flatMap(({ type, data }) =>
    type === "RRSIG" && data.length > 18 ? data.readUInt16BE(16) : [],
  );
  if (tags.length > 0 && dnskeys.length > 0 && zone.hasCsk !== false)
    zone.hasCsk = dnskeys.some((data) => data[1] === 1 && tags.includes(keyTagOfData(data)));
}

/** Returns false at a limit. A set explains requests only if all its keys are on record. */
function record(
  name: string,
  zone: ZoneState,
  type: number,
  datas: readonly Buffer[],
  own: readonly WireRecord[],
  address: string,
  nowMs: number,
): boolean {
  if (datas.length > most.records) return false;
  if (datas.some(({ length }) => length < 5 || length > most.bytes)) return false;
  if (!datas.every((data) => recordKey(name, zone, type, data, address, nowMs))) return false;
  const periods: KeySet["periods"] = [];
  for (const { type: kind, data } of own) {
    if (kind !== "RRSIG" || data.length < 18 || data.readUInt16BE() !== type) continue;
    const inception = data.readUInt32BE(12);
    periods.push([data.readUInt32BE(4), inception, data.readUInt32BE(8) - inception]);
  }
  const keep = (kind: number, members: readonly Buffer[], ttl?: number): void => {
    const rdatas = [...new Set(members.map((data) => data.toString("base64")))].toSorted();
    let set = zone.sets.find((one) => one.type === kind && one.rdatas.join() === rdatas.join());
    if (set === undefined)
      zone.sets.push((set = { type: kind, rdatas, periods: [], seenMs: nowMs }));
    set.seenMs = nowMs;
    for (const [served, ...times] of periods) {
      const period = [ttl ?? served, ...times] as const;
      if (set.periods.every((one) => one.join() !== period.join()))
        set.periods = [...set.periods, period].slice(-most.periods);
    }
  };
  keep(type, datas);
  // If the parent already has the DS record, Knot withdraws a KSK's CDS and CDNSKEY RRsets within a second. Their TTL is 0.
  for (const data of type === dnskeyType ? datas.filter((one) => one[1] === 1) : []) {
    const ds = Buffer.from(`00000002${dsDigestOf(name, dnskeyIn(data))}`, "hex");
    ds.writeUIntBE((keyTagOfData(data) << 8) | data.readUInt8(3), 0, 3);
    keep(cdsType, [ds], 0);
    keep(cdnskeyType, [data], 0);
  }
  return true;
}

function recordKey(
  name: string,
  zone: ZoneState,
  type: number,
  data: Buffer,
  address: string,
  nowMs: number,
): boolean {
  const [text, hex] = [data.toString("base64"), data.toString("hex")];
  const isNamed = (key: SeenKey): boolean =>
    type === cdsType
      ? key.ds === hex || hasDigest(name, key, data)
      : rdatasOf(key).some((one) => one.subarray(3).equals(data.subarray(3)));
  let key = zone.keys.find(isNamed);
  if (key === undefined) {
    if (zone.keys.length >= most.keys) return false;
    key = {
      rdatas: [],
      isKsk: false,
      firstMs: nowMs,
      seenMs: nowMs,
      ...(type === cdsType && { ds: hex }),
    };
    zone.keys.push(key);
  }
  if (type !== cdsType && !key.rdatas.includes(text)) {
    if (key.rdatas.length >= most.flags) return false;
    key.rdatas.push(text);
    // A CDS record may announce a key before the zone publishes it.
    const published = key;
    const announced = zone.keys.filter(
      ({ ds }) => ds !== undefined && hasDigest(name, published, Buffer.from(ds, "hex")),
    );
    key.isKsk ||= announced.length > 0;
    zone.keys = zone.keys.filter((one) => !announced.includes(one));
  }
  // The parent makes a DS record from a CDS or CDNSKEY record, whatever the key's flags.
  key.isKsk ||= type !== dnskeyType || (data.readUInt16BE() & 1) === 1;
  key.seenMs = nowMs;
  (key.servedMs ??= {})[address] = nowMs;
  if (key.isWithdrawn === true && key.origin !== undefined) {
    key.firstMs = nowMs;
    delete key.origin;
  }
  delete key.isWithdrawn;
  return true;
}

function hasDigest(owner: string, key: Pick<SeenKey, "rdatas">, ds: Buffer): boolean {
  const keys = rdatasOf(key).map((data) => ({ owner, data }));
  return usableDs([ds]).length > 0 && isAnchored(keys, [ds]);
}

export function rdatasOf({ rdatas }: Pick<KeySet, "rdatas">): Buffer[] {
  return rdatas.map((one) => Buffer.from(one, "base64"));
}

/** Undefined for a key that the cluster cannot have. */
export function publicIdIn(key: SeenKey): string | undefined {
  const [data] = rdatasOf(key);
  const publicKey = data && unlessRefused(() => zoneKeyIn(".", data, 0))?.publicKey;
  return publicKey && publicIdOf(publicKey);
}

/**
 * The inceptions to try for requests at these Unix times. A standby's RRSIG, or one that was soon replaced, may never be seen. Its inception is
 * near that of a served RRSIG, or at the usual offset from its request.
 */
export function likelyInceptions({ sets }: ZoneState, times: readonly number[]): number[] {
  const served = sets.flatMap(({ periods }) => periods.map(([, inception]) => inception));
  const anchors = [
    ...times.flatMap((time) => inceptionOffsets.map((offset) => time - offset)),
    ...[...new Set(served)].toSorted((a, b) => b - a).slice(0, most.periods),
  ];
  const shifts = Array.from({ length: slower + skew }, (_, i) => skew - i);
  return [...new Set(anchors.flatMap((anchor) => shifts.map((shift) => anchor + shift)))];
}

/**
 * Finds the uses that sign this set, and returns the expiration of each one's RRSIG. Without `inceptions`, it tries the
 * served RRSIGs.
 */
export function usesOfSet(
  { name, key }: { readonly name: string; readonly key: SeenKey },
  set: KeySet,
  uses: ReadonlyMap<string, Use>,
  inceptions?: readonly number[],
): Map<Use, number> {
  const found = new Map<Use, number>();
  const kinds = new Map(set.periods.map((one) => [`${one[0]} ${one[2]}`, one]));
  for (const rdata of rdatasOf(key)) {
    for (const [ttl, served, lifetime] of inceptions
      ? [...kinds.values()].slice(-2)
      : set.periods) {
      const signed = signedData(headOf(name, set.type, ttl, rdata), wireOf(name), rdatasOf(set));
      for (const inception of inceptions ?? [served]) {
        setPeriod(signed, inception, lifetime);
        const use = uses.get(idOfSigned(signed));
        if (use !== undefined) found.set(use, 1000 * signed.readUInt32BE(8));
      }
    }
  }
  return found;
}

/** An RRSIG's RDATA without its period and signature (RFC 4034 §3.1). */
function headOf(zone: string, type: number, ttl: number, dnskey: Buffer): Buffer {
  const head = Buffer.alloc(18);
  head.writeUInt16BE(type);
  head.set([dnskey.readUInt8(3), labelsIn(zone).length], 2);
  head.writeUInt32BE(ttl, 4);
  head.writeUInt16BE(keyTagOfData(dnskey), 16);
  return Buffer.concat([head, wireOf(zone)]);
}
