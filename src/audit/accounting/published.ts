/**
 * @module Follows the saved versions of zones, verifies their RRSIGs, and remembers each RRset that had a valid one. A zone
 * may have millions, so RDATA is kept in one-byte strings, which take a third of the memory of buffers.
 */
import { hash, type KeyObject } from "node:crypto";
import { keyTagOfData } from "../../dns/dnskey.js";
import {
  isSupportedAlgorithm,
  rrsigHeadOf,
  rrsigOf,
  type ZoneRecord,
} from "../../dns/master-file.js";
import { nameEnd, nameInWire, typeNumber, typeOf, wireOf } from "../../dns/names.js";
import { rdataOf } from "../../dns/rdata.js";
import { isSignatureOf, publicKeyIn, signedData } from "../../dns/verify-rrsig.js";
import { HsmError, reasonOf } from "../../errors.js";
import { zoneSteps } from "./zone-versions.js";

/** An RRset with a valid RRSIG. Times are inceptions, because a saved zone has no other clock. */
export interface PublishedRrset {
  /** The owner in wire format, and the type. */
  readonly name: string;
  readonly data: string;
  readonly ttl: number;
  readonly labels: number;
  readonly zone: PublishedZone;
  /** Of its first RRSIG. */
  readonly inception: number;
  /** The latest version that has it, and the latest version that removed it. */
  presentAt: number;
  removedAt: number;
  readonly older: PublishedRrset | undefined;
}

export interface PublishedZone {
  readonly name: string;
  /** In the order of the files. */
  readonly rrsets: PublishedRrset[];
  /** Of its versions: the latest inception in each. */
  readonly times: number[];
  longestValidity: number;
}

/** An RRSIG that does not verify, or whose RRset has a syntax that `rdataOf` does not know. */
export interface UnverifiedRrsig {
  readonly file: string;
  readonly line: number;
  readonly owner: string;
  readonly type: string;
  readonly reason: "invalid" | "no-key" | "unsupported";
}

interface Slot {
  /** It belongs to the present version only if this is the number of the last whole one. */
  whole: number;
  data: string;
  published: PublishedRrset | undefined;
}

interface Signature {
  readonly line: number;
  readonly name: string;
  /** The RRSIG's RDATA. */
  readonly rdata: string;
}

const unsupported = "?";
/** An RRset must fit in a DNS message. The limit also bounds the work for each record and each RRSIG. */
const maxRrsetBytes = 0xffff;
/** Both signers' journals have the same RRsets. The limit keeps the comparison short for an RRset that often changes. */
const maxCompared = 8;
const maxListed = 100;

export class PublishedZones {
  readonly zones: Map<string, PublishedZone> = new Map();
  readonly unverified: UnverifiedRrsig[] = [];
  readonly counts: Record<"valid" | UnverifiedRrsig["reason"], number> = {
    valid: 0,
    invalid: 0,
    "no-key": 0,
    unsupported: 0,
  };
  readonly #onValid: (signed: Buffer, zone: PublishedZone) => void;
  readonly #slots = new Map<string, Slot>();
  /** By signer, algorithm and key tag, and then by RDATA. */
  readonly #keys = new Map<string, Map<string, KeyObject | undefined>>();
  #whole = 0;
  #file = "";
  /** Of the version that is being read. An RRset or a key may follow its RRSIG. */
  #deferred: Signature[] = [];
  #replaced: PublishedRrset[] = [];
  readonly #times = new Map<PublishedZone, number>();
  /** The RRsets that have been verified since the last whole version began. */
  #present = new Set<PublishedRrset>();

  constructor(onValid: (signed: Buffer, zone: PublishedZone) => void) {
    this.#onValid = onValid;
  }

  /**
   * Changes apply to the last whole version, in this file or an earlier one. That version may lie anywhere among them, as in
   * Knot's journal. So the first pass undoes the changes, and the second applies them. @throws HsmError `ERR_INVALID_ARGUMENT`
   */
  async read(file: string, onRecord: () => void): Promise<void> {
    this.#file = file;
    const undone = new Set<string>();
    let [rrsigs, hasChanges] = [0, false];
    for await (const step of zoneSteps(file)) {
      if (typeof step === "string") {
        if (step === "whole" && hasChanges)
          throw this.#unreadable(
            "a whole zone follows changes: save each journal or transfer in its own file",
          );
        this.#endVersion();
        if (step === "whole") this.end();
        else hasChanges = true;
        continue;
      }
      onRecord();
      const { record, isRemoved } = step;
      if (record.type === "RRSIG") rrsigs++;
      if (!hasChanges) this.#take(record, false);
      else if (record.type !== "RRSIG") this.#take(record, !isRemoved, undone);
    }
    this.#endVersion();
    if (rrsigs === 0)
      throw this.#unreadable("it has no RRSIG: specify a signed zone, or its journal");
    undone.clear();
    if (hasChanges) await this.#applyChanges(onRecord);
  }

  async #applyChanges(onRecord: () => void): Promise<void> {
    let isChange = false;
    for await (const step of zoneSteps(this.#file)) {
      onRecord();
      if (typeof step === "string") {
        isChange = step === "change";
        this.#endVersion();
      } else if (isChange) this.#take(step.record, step.isRemoved);
    }
    this.#endVersion();
  }

  /** With `once`, only the first change of each record counts. */
  #take(record: ZoneRecord, isRemoved: boolean, once?: Set<string>): void {
    try {
      if (record.type !== "RRSIG") this.#change(record, isRemoved, once);
      else if (!isRemoved) this.#sign(record);
    } catch (cause) {
      throw this.#unreadable(reasonOf(cause), cause);
    }
  }

  #unreadable(reason: string, cause?: unknown): HsmError {
    return new HsmError("ERR_INVALID_ARGUMENT", `cannot read ${this.#file}: ${reason}`, { cause });
  }

  /** Call this after the last file. */
  end(): void {
    for (const one of this.#present)
      one.presentAt = Math.max(one.presentAt, one.zone.times.at(-1) ?? 0);
    this.#present = new Set();
    this.#whole++;
  }

  #change(record: ZoneRecord, isRemoved: boolean, once?: Set<string>): void {
    const name = nameOf(record.owner, record.type);
    const rdata = rdataOf(record);
    if (once !== undefined) {
      const id = hash("sha256", name + rdata?.toString("latin1"), "base64");
      if (once.has(id)) return;
      once.add(id);
    }
    if (record.type === "DNSKEY" && rdata !== undefined) this.#addKey(record.owner, rdata);
    const slot = this.#slots.get(name) ?? { whole: 0, data: "", published: undefined };
    this.#slots.set(name, slot);
    const before = slot.whole === this.#whole ? slot.data : "";
    slot.whole = this.#whole;
    if (rdata === undefined || before === unsupported || before.length > maxRrsetBytes) {
      slot.data = unsupported;
      return;
    }
    const others = rdatasIn(before).filter((one) => !one.equals(rdata));
    slot.data = packed(isRemoved ? others : [...others, rdata]);
    if (slot.data === before) return;
    for (const one of versionsOf(slot))
      if (one.data === before && this.#present.delete(one)) this.#replaced.push(one);
  }

  #addKey(owner: string, rdata: Buffer): void {
    if (rdata.length < 8 || !isSupportedAlgorithm(rdata.readUInt8(3))) return;
    const selector = `${owner} ${rdata.readUInt8(3)} ${keyTagOfData(rdata)}`;
    const keys = this.#keys.get(selector) ?? new Map<string, KeyObject | undefined>();
    const id = rdata.toString("latin1");
    if (!keys.has(id) && keys.size < maxCompared) keys.set(id, publicKeyIn(rdata));
    this.#keys.set(selector, keys);
  }

  #sign(record: ZoneRecord): void {
    const { line, owner, covered, signature } = rrsigOf(record);
    const head = rrsigHeadOf(record, typeNumber(covered) ?? 0);
    const rdata = Buffer.concat([head, Buffer.from(signature, "base64url")]).toString("latin1");
    const one = { line, name: nameOf(owner, covered), rdata };
    if (this.#verify(one) !== undefined) this.#deferred.push(one);
  }

  /** Returns why the RRSIG is not valid for the present records. */
  #verify({ name, rdata: text }: Signature): UnverifiedRrsig["reason"] | undefined {
    const rdata = Buffer.from(text, "latin1");
    const head = rdata.subarray(0, nameEnd(rdata, 18));
    const [algorithm, signer] = [head.readUInt8(2), nameInWire(head, 18)?.name ?? ""];
    const slot = this.#slots.get(name);
    if (!isSupportedAlgorithm(algorithm) || slot?.data === unsupported) return "unsupported";
    const keys = this.#keys.get(`${signer} ${algorithm} ${head.readUInt16BE(16)}`);
    if (keys === undefined) return "no-key";
    if (slot?.whole !== this.#whole || slot.data === "") return "invalid";
    const signed = signedBytesOf(head, { name, data: slot.data });
    const signature = rdata.subarray(head.length);
    if (![...keys.values()].some((key) => key && isSignatureOf(key, signature, signed)))
      return "invalid";
    const zone = this.zones.get(signer) ?? {
      name: signer,
      rrsets: [],
      times: [],
      longestValidity: 0,
    };
    this.zones.set(signer, zone);
    this.#remember(name, slot, head, zone);
    this.counts.valid++;
    this.#onValid(signed, zone);
    return undefined;
  }

  #remember(name: string, slot: Slot, head: Buffer, zone: PublishedZone): void {
    const [labels, ttl, inception] = [
      head.readUInt8(3),
      head.readUInt32BE(4),
      head.readUInt32BE(12),
    ];
    zone.longestValidity = Math.max(zone.longestValidity, head.readUInt32BE(8) - inception);
    this.#times.set(zone, Math.max(this.#times.get(zone) ?? 0, inception));
    const { data, published: older } = slot;
    let rrset = versionsOf(slot).find(
      (one) => one.data === data && one.ttl === ttl && one.zone === zone,
    );
    if (rrset === undefined) {
      rrset = {
        name: older?.name ?? name,
        data,
        ttl,
        labels,
        zone,
        inception,
        presentAt: 0,
        removedAt: 0,
        older,
      };
      zone.rrsets.push((slot.published = rrset));
    }
    slot.data = rrset.data;
    this.#present.add(rrset);
  }

  #endVersion(): void {
    for (const one of this.#deferred) {
      const reason = this.#verify(one);
      if (reason === undefined || this.counts[reason]++ >= maxListed) continue;
      const name = Buffer.from(one.name, "latin1");
      const [owner, type] = [
        nameInWire(name, 0)?.name ?? "",
        typeOf(name.readUInt16BE(name.length - 2)),
      ];
      this.unverified.push({ file: this.#file, line: one.line, owner, type, reason });
    }
    for (const [zone, time] of this.#times) zone.times.push(time);
    for (const one of this.#replaced)
      one.removedAt = Math.max(one.removedAt, one.zone.times.at(-1) ?? 0);
    this.#times.clear();
    [this.#deferred, this.#replaced] = [[], []];
  }
}

/** `head` is an RRSIG's RDATA without the signature. */
export function signedBytesOf(
  head: Buffer,
  { name, data }: Pick<PublishedRrset, "name" | "data">,
): Buffer {
  return signedData(head, Buffer.from(name.slice(0, -2), "latin1"), rdatasIn(data));
}

export function typeIn({ name }: Pick<PublishedRrset, "name">): number {
  return Buffer.from(name.slice(-2), "latin1").readUInt16BE();
}

function versionsOf({ published }: Slot): PublishedRrset[] {
  const versions = [];
  for (let one = published; one && versions.length < maxCompared; one = one.older)
    versions.push(one);
  return versions;
}

function nameOf(owner: string, type: string): string {
  const number = typeNumber(type) ?? 0;
  return Buffer.concat([wireOf(owner), Buffer.of(number >> 8, number & 0xff)]).toString("latin1");
}

function packed(rdatas: readonly Buffer[]): string {
  const sorted = rdatas.toSorted((a, b) => a.compare(b));
  const parts = sorted.flatMap((one) => [Buffer.of(one.length >> 8, one.length & 0xff), one]);
  return Buffer.concat(parts).toString("latin1");
}

function rdatasIn(data: string): Buffer[] {
  const [bytes, rdatas] = [Buffer.from(data, "latin1"), [] as Buffer[]];
  for (let at = 0; at < bytes.length;)
    rdatas.push(bytes.subarray(at + 2, (at += 2 + bytes.readUInt16BE(at))));
  return rdatas;
}
