/**
 * @module Explains signatures that a signer made over published data and then discarded, as in a run that was killed. Knot
 * gives all RRSIGs of a run one validity period. So this module guesses that period, and hashes the published RRsets again.
 */
import { setImmediate as yieldTurn } from "node:timers/promises";
import { idOfSigned, inceptionOffsets, setPeriod } from "./inputs.js";
import { signedBytesOf, typeIn, type PublishedRrset, type PublishedZone } from "./published.js";
import { countLeading } from "../checks/runs.js";

/** What `Rebuilder` needs of a request. */
export interface TimedRequest {
  readonly key: string;
  /** When it was stored, in Unix seconds. */
  readonly time: number;
}

/** The published RRSIGs of one key with one validity period. */
interface Run {
  readonly zone: PublishedZone;
  /** Of one of its RRSIGs. */
  readonly head: Buffer;
  /** Of its first request. */
  time: number;
}

interface Search {
  readonly tried: Set<string>;
  /** The right guesses whose probes explained their whole second. A later second may need the rest of the zone. */
  readonly hits: { readonly run: Run; readonly inception: number; readonly time: number }[];
}

/** A run may take this many seconds more to reach its first request than the runs around it, or this many fewer. */
const [slower, faster] = [120, 30];
/** An RRset counts as published until this many seconds after its removal, because a standby lags. */
const lag = 600;
/** Before it tries a whole zone, a guess must explain one of this many RRsets of each kind. */
const probes = 24;
/** Knot signs the SOA record before it raises the serial, and each signer has serials of its own. */
const serialSteps = [-2, -1, 1, 2, 3, 4];
const soaType = 6;
/** The work is limited to this many hashes, and a number for each input and RRset, so that it stays linear. */
const [baseHashes, hashesEach] = [10_000_000, 20];

export class Rebuilder {
  rebuilt: number = 0;
  readonly #left: Map<string, TimedRequest>;
  /** By key id, and then by zone and period. */
  readonly #runs = new Map<string, Map<string, Run>>();
  readonly #byInception = new Map<PublishedZone, PublishedRrset[]>();
  readonly #soas = new Map<PublishedZone, PublishedRrset[]>();
  #budget: number;

  /** It removes what it explains from `left`. */
  constructor(left: Map<string, TimedRequest>) {
    this.#left = left;
    this.#budget = baseHashes + hashesEach * left.size;
  }

  /** Call this for each request whose RRSIG is published. */
  learn(
    { key, time }: TimedRequest,
    signed: Buffer,
    zone: PublishedZone,
    headLength: number,
  ): void {
    const runs = this.#runs.getOrInsert(key, new Map());
    const name = signed.toString("latin1", 8, headLength);
    const run = runs.get(name);
    if (run !== undefined) run.time = Math.min(run.time, time);
    else runs.set(name, { zone, time, head: Buffer.from(signed.subarray(0, headLength)) });
  }

  /** Returns false if it has reached its limit of work. */
  async run(zones: Iterable<PublishedZone>, onProgress: () => void): Promise<boolean> {
    for (const zone of zones) {
      this.#budget += hashesEach * zone.rrsets.length;
      zone.times.sort((a, b) => a - b);
      const sorted = zone.rrsets.toSorted((a, b) => a.inception - b.inception);
      this.#byInception.set(zone, sorted);
      this.#soas.set(
        zone,
        sorted.filter((one) => typeIn(one) === soaType),
      );
    }
    for (const [key, inputs] of Map.groupBy(this.#left, ([, request]) => request.key)) {
      const runs = [...(this.#runs.get(key)?.values() ?? [])].toSorted((a, b) => a.time - b.time);
      const search: Search = { tried: new Set(), hits: [] };
      for (const [time, ofSecond] of Map.groupBy(inputs, ([, request]) => request.time)) {
        const isOpen = (): boolean => ofSecond.some(([id]) => this.#left.has(id));
        if (!isOpen()) continue;
        if (this.#budget < 0) return false;
        this.#explain(
          time,
          near(runs, (run) => run.time, time, 4),
          search,
          isOpen,
        );
        onProgress();
        await yieldTurn();
      }
    }
    return true;
  }

  #explain(
    time: number,
    runs: readonly Run[],
    { tried, hits }: Search,
    isOpen: () => boolean,
  ): void {
    for (const hit of hits.splice(0))
      if (!isOpen()) hits.push(hit);
      else if (time - hit.time <= slower)
        this.#try(hit.run, hit.inception, time, hit.run.zone.rrsets);
    if (!isOpen()) return;
    const guesses = runs.map((run): [Run, number] => [run, run.head.readUInt32BE(12)]);
    for (let shift = 0; shift <= slower; shift++)
      for (const run of runs)
        for (const step of shift > 0 && shift <= faster ? [-shift, shift] : [-shift])
          guesses.push([run, run.head.readUInt32BE(12) + time - run.time + step]);
    for (const [run, inception] of guesses) {
      const { zone, head } = run;
      const name = `${inception} ${lifetimeOf(head)} ${head.toString("latin1", 16)}`;
      if (tried.has(name)) continue;
      tried.add(name);
      if (this.#try(run, inception, time, this.#probesOf(zone, inception)) === 0) continue;
      if (isOpen()) this.#try(run, inception, time, zone.rrsets);
      else hits.push({ run, inception, time });
      if (!isOpen()) return;
    }
  }

  /** A run starts at the apex, and a discarded update is signed again soon. The rest is a sample of the zone. */
  #probesOf(zone: PublishedZone, inception: number): PublishedRrset[] {
    const { rrsets } = zone;
    const around = (
      all: readonly PublishedRrset[] = [],
      count: number = probes,
    ): PublishedRrset[] => near(all, (one) => one.inception, inception, count);
    const sample = Array.from(
      { length: probes },
      (_, i) => rrsets[Math.floor((i * rrsets.length) / probes)] ?? [],
    );
    const nearby = [...around(this.#soas.get(zone), 4), ...around(this.#byInception.get(zone))];
    return [...new Set([...nearby, ...rrsets.slice(0, probes), ...sample.flat()])];
  }

  /** Returns how many inputs it has explained. */
  #try(run: Run, inception: number, time: number, rrsets: readonly PublishedRrset[]): number {
    const [before, head] = [this.rebuilt, Buffer.from(run.head)];
    setPeriod(head, inception, lifetimeOf(head));
    // An intruder would want a signature over withdrawn data, and can backdate its inception.
    const signedAt = Math.max(inception, time - Math.max(...inceptionOffsets));
    for (const rrset of rrsets) {
      this.#budget--;
      if (withdrawnAt(rrset) < signedAt - lag) continue;
      head.writeUInt16BE(typeIn(rrset));
      head.writeUInt8(rrset.labels, 3);
      head.writeUInt32BE(rrset.ttl, 4);
      const signed = signedBytesOf(head, rrset);
      this.#take(signed);
      if (typeIn(rrset) !== soaType) continue;
      const serial = signed.readUInt32BE(signed.length - 20);
      for (const step of serialSteps) {
        signed.writeUInt32BE((serial + step) >>> 0, signed.length - 20);
        this.#take(signed);
      }
    }
    return this.rebuilt - before;
  }

  #take(signed: Buffer): void {
    if (this.#left.delete(idOfSigned(signed))) this.rebuilt++;
  }
}

function lifetimeOf(head: Buffer): number {
  return head.readUInt32BE(8) - head.readUInt32BE(12);
}

/** An RRset of a whole version may have stayed until the next version that was saved. */
function withdrawnAt({ presentAt, removedAt, zone: { times } }: PublishedRrset): number {
  if (presentAt === 0) return removedAt;
  return Math.max(removedAt, times[countLeading(times, (time) => time <= presentAt)] ?? Infinity);
}

/** `count` items of a sorted list, half of them from `value` on. */
function near<T>(
  sorted: readonly T[],
  valueOf: (item: T) => number,
  value: number,
  count: number,
): T[] {
  const at = countLeading(sorted, (item) => valueOf(item) < value);
  return sorted.slice(Math.max(0, at - count / 2), at + count / 2);
}
