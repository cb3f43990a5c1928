/**
 * @module Follows the saved versions of zones, verifies their RRSIGs, and remembers each RRset that had a valid one. A zone
 * may have millions, so RDATA is kept in one-byte strings, which take a third of the memory of buffers.
 */
import type { KeyObject } from "node:crypto";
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
import { HsmError, reasonOf } from "../../base/errors.js";
import { isSameSoa, zoneSteps } from "./zone-versions.js";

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

/** A zone's records, as its last whole version and the changes since then have left them. */
interface Contents {
  /** The packed RDATA, by `PublishedRrset.name`. */
  readonly data: Map<string, string>;
  /** The RRsets among them that have been verified. */
  readonly present: Set<PublishedRrset>;
  zone?: string;
}

interface Edit {
  readonly name: string;
  /** Undefined if its syntax is unsupported. */
  readonly rdata: string | undefined;
  readonly isRemoved: boolean;
}

/** The step from one version to the next. Their SOA records name them. */
interface Change {
  readonly edits: Edit[];
  signatures: Signature[];
  from?: ZoneRecord;
  to?: ZoneRecord;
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
  /** The newest RRset of each name. */
  readonly #published = new Map<string, PublishedRrset>();
  /** By signer, algorithm and key tag, and then by RDATA. */
  readonly #keys = new Map<string, Map<string, KeyObject | undefined>>();
  /** By zone, because a parent and its child have RRsets with the same name. */
  readonly #contents = new Map<string, Contents>();
  #current: Contents = { data: new Map(), present: new Set() };
  #file = "";
  /** Of the version that is being read. An RRset or a key may follow its RRSIG. */
  #deferred: Signature[] = [];
  #replaced: PublishedRrset[] = [];
  readonly #times = new Map<PublishedZone, number>();

  constructor(onValid: (signed: Buffer, zone: PublishedZone) => void) {
    this.#onValid = onValid;
  }

  /** Changes apply to their zone's last version, in this file or an earlier one. @throws HsmError `ERR_INVALID_ARGUMENT` */
  async read(file: string, onRecord: () => void): Promise<void> {
    this.#file = file;
    const changes: Change[] = [];
    let hasRrsig = false;
    for await (const step of zoneSteps(file)) {
      if (step === "change") changes.push({ edits: [], signatures: [] });
      else if (step === "whole") {
        this.#follow(changes.splice(0));
        this.#current = { data: new Map(), present: new Set() };
      } else {
        onRecord();
        hasRrsig ||= step.record.type === "RRSIG";
        try {
          this.#take(step.record, step.isRemoved, changes.at(-1));
        } catch (cause) {
          throw this.#unreadable(reasonOf(cause), cause);
        }
      }
    }
    if (!hasRrsig) throw this.#unreadable("it has no RRSIG: specify a signed zone, or its journal");
    this.#follow(changes);
  }

  /** Call this after the last file. */
  end(): void {
    for (const contents of this.#contents.values()) markPresent(contents);
  }

  #unreadable(reason: string, cause?: unknown): HsmError {
    return new HsmError("ERR_INVALID_ARGUMENT", `cannot read ${this.#file}: ${reason}`, { cause });
  }

  /** The records of a change are only collected. */
  #take(record: ZoneRecord, isRemoved: boolean, change: Change | undefined): void {
    const { owner, type } = record;
    if (type === "RRSIG") {
      if (isRemoved) return;
      const signature = signatureOf(record);
      if (change !== undefined) change.signatures.push(signature);
      else if (this.#verify(signature) !== undefined) this.#deferred.push(signature);
      return;
    }
    const rdata = rdataOf(record);
    if (type === "DNSKEY" && rdata !== undefined) this.#addKey(owner, rdata);
    const edit = { name: nameOf(owner, type), rdata: rdata?.toString("latin1"), isRemoved };
    if (change !== undefined) change.edits.push(edit);
    else this.#edit(edit);
    if (type !== "SOA") return;
    if (change !== undefined) change[isRemoved ? "from" : "to"] = record;
    else {
      markPresent(this.#contents.get(owner));
      this.#contents.set(owner, Object.assign(this.#current, { zone: owner }));
    }
  }

  /** Ends the whole version that is being read, and then applies the changes that have followed it. */
  #follow(changes: readonly Change[]): void {
    if (this.#current.zone === undefined && this.#current.data.size > 0)
      throw this.#unreadable("it has records without an SOA record: specify a whole zone");
    this.#endVersion();
    const chains: Change[][] = [];
    for (const change of changes) {
      const chain = chains.at(-1);
      if (chain !== undefined && isSameSoa(chain.at(-1)?.to, change.from)) chain.push(change);
      else chains.push([change]);
    }
    for (const [i, chain] of chains.entries()) {
      // Knot merges its oldest changes into one, and kjournalprint prints some of them again after it.
      const [merged] = chain.length === 1 ? chain : [];
      const twin = merged && chains[i + 1]?.find(({ to }) => isSameSoa(to, merged.to));
      if (twin) twin.signatures = [...merged.signatures, ...twin.signatures];
      else this.#apply(chain);
    }
  }

  /** The zone's last version may lie anywhere among the changes, as in Knot's journal. So they are first undone. */
  #apply(chain: readonly Change[]): void {
    const { owner = ".", line = 0 } = chain[0]?.from ?? {};
    const contents = this.#contents.get(owner);
    // A signer also has journals of unsigned zones, such as a catalog.
    if (contents === undefined && chain.every(({ signatures }) => signatures.length === 0)) return;
    const soa = nameOf(owner, "SOA");
    const [known] = rdatasIn(contents?.data.get(soa) ?? "").map((one) => one.toString("latin1"));
    const edits = chain.flatMap((change) => change.edits);
    if (contents === undefined || !edits.some(({ name, rdata }) => name === soa && rdata === known))
      throw this.#unreadable(
        `the changes of ${owner} from line ${line} lack a whole version: before them, specify a transfer or a signed zone file that has one of their serials`,
      );
    this.#current = contents;
    for (const edit of edits.toReversed()) this.#edit({ ...edit, isRemoved: !edit.isRemoved });
    this.#endVersion();
    for (const change of chain) {
      for (const edit of change.edits) this.#edit(edit);
      this.#deferred = change.signatures;
      this.#endVersion();
    }
  }

  #edit({ name, rdata: text, isRemoved }: Edit): void {
    const { data, present } = this.#current;
    const before = data.get(name) ?? "";
    if (text === undefined || before === unsupported || before.length > maxRrsetBytes) {
      data.set(name, unsupported);
      return;
    }
    const rdata = Buffer.from(text, "latin1");
    const others = rdatasIn(before).filter((one) => !one.equals(rdata));
    const after = packed(isRemoved ? others : [...others, rdata]);
    if (after === before) return;
    data.set(name, after);
    for (const one of versionsOf(this.#published.get(name)))
      if (one.data === before && present.delete(one)) this.#replaced.push(one);
  }

  #addKey(owner: string, rdata: Buffer): void {
    if (rdata.length < 8 || !isSupportedAlgorithm(rdata.readUInt8(3))) return;
    const selector = `${owner} ${rdata.readUInt8(3)} ${keyTagOfData(rdata)}`;
    const keys = this.#keys.getOrInsert(selector, new Map());
    const id = rdata.toString("latin1");
    if (!keys.has(id) && keys.size < maxCompared) keys.set(id, publicKeyIn(rdata));
  }

  /** Returns why the RRSIG is not valid for the present records. */
  #verify({ name, rdata: text }: Signature): UnverifiedRrsig["reason"] | undefined {
    const rdata = Buffer.from(text, "latin1");
    const head = rdata.subarray(0, nameEnd(rdata, 18));
    const [algorithm, signer] = [head.readUInt8(2), nameInWire(head, 18)?.name ?? ""];
    const data = this.#current.data.get(name) ?? "";
    if (!isSupportedAlgorithm(algorithm) || data === unsupported) return "unsupported";
    const keys = this.#keys.get(`${signer} ${algorithm} ${head.readUInt16BE(16)}`);
    if (keys === undefined) return "no-key";
    if (data === "") return "invalid";
    const signed = signedBytesOf(head, { name, data });
    const signature = rdata.subarray(head.length);
    if (![...keys.values()].some((key) => key && isSignatureOf(key, signature, signed)))
      return "invalid";
    const zone = this.zones.getOrInsert(signer, {
      name: signer,
      rrsets: [],
      times: [],
      longestValidity: 0,
    });
    this.#remember(name, data, head, zone);
    this.counts.valid++;
    this.#onValid(signed, zone);
    return undefined;
  }

  #remember(name: string, data: string, head: Buffer, zone: PublishedZone): void {
    const [labels, ttl, inception] = [
      head.readUInt8(3),
      head.readUInt32BE(4),
      head.readUInt32BE(12),
    ];
    zone.longestValidity = Math.max(zone.longestValidity, head.readUInt32BE(8) - inception);
    this.#times.set(zone, Math.max(this.#times.get(zone) ?? 0, inception));
    const older = this.#published.get(name);
    let rrset = versionsOf(older).find(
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
      zone.rrsets.push(rrset);
      this.#published.set(name, rrset);
    }
    // Equal RDATA then shares one string.
    this.#current.data.set(name, rrset.data);
    this.#current.present.add(rrset);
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

function signatureOf(record: ZoneRecord): Signature {
  const { line, owner, covered, signature } = rrsigOf(record);
  const head = rrsigHeadOf(record, typeNumber(covered) ?? 0);
  const rdata = Buffer.concat([head, Buffer.from(signature, "base64url")]).toString("latin1");
  return { line, name: nameOf(owner, covered), rdata };
}

function markPresent(contents: Contents | undefined): void {
  for (const one of contents?.present ?? [])
    one.presentAt = Math.max(one.presentAt, one.zone.times.at(-1) ?? 0);
}

function versionsOf(published: PublishedRrset | undefined): PublishedRrset[] {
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
