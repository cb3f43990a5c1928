/** @module Fetches a zone's DNSKEY, CDS and CDNSKEY RRsets, records their keys, and finds the requests that sign them. */
import { setImmediate as yieldTurn } from "node:timers/promises";
import { isAnchored, usableDs } from "../../dns/apex.js";
import { keyTagOfData } from "../../dns/dnskey.js";
import { zoneKeyIn } from "../../dns/master-file.js";
import { labelsIn, typeNumber, wireOf } from "../../dns/names.js";
import { askServer, rcodes, type WireRecord } from "../../dns/query.js";
import { keyRrsetTypes, signedData } from "../../dns/verify-rrsig.js";
import { unlessRefused } from "../../errors.js";
import { idOfSigned, inceptionOffsets, setPeriod } from "./inputs.js";
import { publicIdOf, type KeySet, type SeenKey, type Use, type ZoneState } from "./ksk-state.js";

const [dnskeyType, cdsType] = [48, 59];
const dayMs = 86_400_000;
/** A compromised signer can serve other sets in every round. */
const most = { sets: 48, periods: 8, keys: 1000 };
/** How many seconds a signing run may take to reach the KSK, and how far the clocks may differ. */
const [slower, skew] = [600, 60];

/** Asks each server once, and records what it serves. */
export async function pollZones(
  servers: ReadonlyMap<string, readonly string[]>,
  zones: Readonly<Record<string, ZoneState>>,
  now: () => number,
): Promise<void> {
  for (const zone of Object.values(zones)) zone.silent = [];
  const poll = async (address: string): Promise<void> => {
    const names = [...servers].flatMap(([name, all]) => (all.includes(address) ? name : []));
    const questions = names.flatMap((name) =>
      [...keyRrsetTypes.values()].map((type) => ({ name, type })),
    );
    const replies = await askServer({ address, mayBeRemote: true }, questions);
    for (const [i, { name, type }] of questions.entries()) {
      const [zone, reply] = [zones[name], replies[i]];
      if (zone === undefined) continue;
      const isUsable =
        typeof reply === "object" && reply.isAuthoritative && reply.rcode === rcodes.noError;
      const isServed = isUsable && record(name, zone, type, reply.records, now());
      if (type === dnskeyType && isServed) zone.seenMs = now();
      else if (type === dnskeyType) zone.silent.push(address);
    }
  };
  await Promise.all([...new Set([...servers.values()].flat())].map(poll));
  for (const zone of Object.values(zones)) {
    const latestMs = zone.seenMs ?? 0;
    const recent = zone.sets.filter(({ seenMs }) => seenMs > latestMs - dayMs);
    zone.sets = recent.toSorted((a, b) => b.seenMs - a.seenMs).slice(0, most.sets);
    zone.keys = zone.keys.filter(
      ({ isKsk, origin, seenMs }) =>
        isKsk || origin === undefined || seenMs > latestMs - 90 * dayMs,
    );
  }
}

/** Returns whether the records have such a set. A set explains requests only if all its keys are on record. */
function record(
  name: string,
  zone: ZoneState,
  type: number,
  records: readonly WireRecord[],
  nowMs: number,
): boolean {
  const own = records.filter(({ owner }) => owner === name);
  const datas = own.filter((one) => typeNumber(one.type) === type).map(({ data }) => data);
  const rdatas = [...new Set(datas.map((data) => data.toString("base64")))].toSorted();
  if (rdatas.length === 0 || datas.some(({ length }) => length < 5)) return false;
  if (!datas.every((data) => recordKey(name, zone, type, data, nowMs))) return false;
  let set = zone.sets.find((one) => one.type === type && one.rdatas.join() === rdatas.join());
  if (set === undefined) zone.sets.push((set = { type, rdatas, periods: [], seenMs: nowMs }));
  set.seenMs = nowMs;
  for (const { type: kind, data } of own) {
    if (kind !== "RRSIG" || data.length < 18 || data.readUInt16BE() !== type) continue;
    const inception = data.readUInt32BE(12);
    const period = [data.readUInt32BE(4), inception, data.readUInt32BE(8) - inception] as const;
    if (set.periods.every((one) => one.join() !== period.join()))
      set.periods = [...set.periods, period].slice(-most.periods);
  }
  return true;
}

function recordKey(
  name: string,
  zone: ZoneState,
  type: number,
  data: Buffer,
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
    if (key.rdatas.length >= most.periods) return false;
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
  return true;
}

export function hasDigest(owner: string, key: Pick<SeenKey, "rdatas">, ds: Buffer): boolean {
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
 * Yields each use that signs one of the zone's sets, with the RRSIG's expiration. A standby's RRSIG, or one that was soon
 * replaced, may never be seen. So unless `isQuick`, this also tries the inceptions near those of the requests and the served RRSIGs.
 */
export async function* explainUses(
  name: string,
  zone: ZoneState,
  key: SeenKey,
  uses: Map<string, Use>,
  { graceMs, isQuick }: { readonly graceMs: number; readonly isQuick: boolean },
): AsyncGenerator<{ readonly use: Use; readonly expirationMs: number }> {
  const served = zone.sets.flatMap(({ periods }) => periods);
  const lifetimes = [...new Set(served.map(([, , lifetime]) => lifetime))].slice(0, most.periods);
  const requested = [...uses.values()].flatMap(({ timeMs }) =>
    inceptionOffsets.map((offset) => Math.floor(timeMs / 1000) - offset),
  );
  const anchors = isQuick
    ? []
    : [...newest(requested), ...newest(served.map(([, inception]) => inception))];
  const inceptions = new Set(
    anchors.flatMap((anchor) => Array.from({ length: slower + skew }, (_, i) => anchor + skew - i)),
  );
  for (const set of zone.sets) {
    for (const rdata of rdatasOf(key)) {
      for (const ttl of new Set(set.periods.map(([one]) => one))) {
        const signed = signedData(headOf(name, set.type, ttl, rdata), wireOf(name), rdatasOf(set));
        const guesses = lifetimes.flatMap((lifetime) =>
          Array.from(inceptions, (one) => [ttl, one, lifetime] as const),
        );
        for (const [, inception, lifetime] of isQuick ? set.periods : guesses) {
          setPeriod(signed, inception, lifetime);
          const use = uses.get(idOfSigned(signed));
          // A withdrawn set may have a compromised key.
          if (use === undefined || set.seenMs < use.timeMs - graceMs) continue;
          uses.delete(use.id);
          yield { use, expirationMs: 1000 * signed.readUInt32BE(8) };
        }
        if (uses.size === 0) return;
        await yieldTurn();
      }
    }
  }
}

/** One for each minute, and at most 16, which bounds the work during a flood. */
function newest(times: readonly number[]): number[] {
  const minutes = new Set(times.map((time) => 60 * Math.ceil(time / 60)));
  return [...minutes].toSorted((a, b) => b - a).slice(0, 16);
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
