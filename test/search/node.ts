/** @module One step of an honest node. The real `Dealings` and `Erasures` take it, on a disk that is a set of facts. */
import type { DealingRecord } from "../../src/keys/dealing.js";
import { findRetention } from "../../src/keys/destruction.js";
import { dealingWith, type KeyRecord, type RedealRequest } from "../../src/keys/key-record.js";
import { silentLogger } from "../../src/base/log.js";
import { Dealings, type DealingsOptions } from "../../src/node/keys/dealings.js";
import { Erasures, type ErasuresOptions } from "../../src/node/keys/erasures.js";
import { KeyEntry } from "../../src/node/keys/key-entry.js";
import { Rosters, type RostersOptions } from "../../src/node/keys/rosters.js";
import type { StoredKey } from "../../src/keys/key-table.js";
import { firstDealing } from "./client.js";
import { keyId, time, type Message } from "./history.js";

/**
 * The node can read the first five kinds of facts. The others record what really happened, and only the promises read them.
 *
 * - `incoming`: the share or its sub-shares are on their way.
 * - `share`: the share is on the disk.
 * - `active`, `unused`: the file `active` lists the dealing as such.
 * - `closed`: this destruction was cancelled.
 * - `used`: the node has seen the dealing activated while it had the share.
 * - `proved`: the node has proved its share.
 * - `expired`: the node has erased the share of a destroyed key after the deletion delay.
 * - `revived`: the node has confirmed the revival after this destruction.
 */
type Kind = "incoming" | "share" | "active" | "unused" | "closed" | Truth;
type Truth = "used" | "proved" | "expired" | "revived";
export type Fact = `${Kind} ${string}`;

/** Immutable. Equal disks are one object. */
export class Disk {
  static readonly #all = new Map<string, Disk>();
  readonly id: number = Disk.#all.size;
  readonly #facts: ReadonlySet<Fact>;

  private constructor(facts: ReadonlySet<Fact>) {
    this.#facts = facts;
  }

  static of(facts: readonly Fact[]): Disk {
    const set = new Set(facts.toSorted());
    const key = [...set].join();
    const disk = Disk.#all.get(key) ?? new Disk(set);
    Disk.#all.set(key, disk);
    return disk;
  }

  has(fact: Fact): boolean {
    return this.#facts.has(fact);
  }

  /** The dealings or destructions of which this kind of fact holds. */
  all(kind: Kind): string[] {
    return [...this.#facts].flatMap((one) =>
      one.startsWith(`${kind} `) ? one.slice(kind.length + 1) : [],
    );
  }

  with(...facts: Fact[]): Disk {
    return facts.every((one) => this.has(one)) ? this : Disk.of([...this.#facts, ...facts]);
  }

  without(...facts: Fact[]): Disk {
    if (!facts.some((one) => this.has(one))) return this;
    return Disk.of([...this.#facts].filter((one) => !facts.includes(one)));
  }

  withoutAll(...kinds: Kind[]): Disk {
    return this.without(
      ...kinds.flatMap((kind) => this.all(kind).map((one): Fact => `${kind} ${one}`)),
    );
  }
}

export interface NodeStep {
  readonly disk: Disk;
  readonly message: Message | undefined;
  /** The node has asked whether the dealing has expired, or whether the deletion delay is over. */
  readonly hasReadClock: boolean;
}

/** A step ends with its first event, so that anything can happen before the next one. */
const endOfStep = new Error("the node has published an event");
const nothing = (): undefined => undefined;

const find = (): object => ({ retired: false });
/** It has a roster that has never changed. */
const cluster = { mayUse: () => true, keys: {}, find, roster: { find }, rosters: [] };

/** The name of a first share's file does not reveal its dealing. */
function sharesOn(disk: Disk): object[] {
  return disk
    .all("share")
    .map((one) => ({ key: keyId, proposal: one === firstDealing ? undefined : one }));
}

/** Whether the node deals for this request without its administrator. */
export function covers(disk: Disk, record: KeyRecord, request: RedealRequest): boolean {
  const active = { has: (hash: string) => disk.has(`active ${hash}`) };
  const options = { cluster, active, store: { sharesOf: () => sharesOn(disk) }, dataDir: "unused" };
  return new Rosters(options as unknown as RostersOptions).covers(record, request);
}

/** What the node does next about one dealing. With `isLate`, the dealing has expired and every delay is over. */
export async function stepOfNode(
  node: string,
  before: Disk,
  record: KeyRecord,
  dealing: DealingRecord,
  isLate: boolean,
): Promise<NodeStep> {
  let disk = before;
  let message: Message | undefined;
  let hasReadClock = false;
  const isOver = (): boolean => {
    hasReadClock = true;
    return isLate;
  };
  const hasPublished = (step: string, id: string): boolean => isRecorded(record, node, step, id);
  const life = { record, summary: { keyId, dealings: [] } } as unknown as StoredKey;
  const entryOf = (hash: string): KeyEntry | undefined =>
    dealingWith(record, hash) &&
    new KeyEntry(life, hash, { node, requested: new Set(), hasPublished });
  const holds = ({ proposal }: { proposal: string }): boolean => disk.has(`share ${proposal}`);

  const options = {
    node,
    dataDir: "unused",
    log: silentLogger,
    now: () => Date.parse(time),
    destroyDelaySeconds: 1,
    cluster,
    // NATS can deceive the history check, so the search does not rely on it.
    historyCheck: { isIntact: true },
    catchUp: nothing,
    requireHistory: nothing,
    onSuspended: nothing,
    onDead: nothing,
    guardChecks: { appliesTo: () => false, disagreement: nothing },
    envelopes: { encrypt: nothing, send: nothing },
    joints: { renew: nothing },
    intake: { isOver, isPrepared: () => true, forget: nothing },
    directory: { entryOf, hasPublished },
    outbox: {
      append(_stream: string, _subject: string, body: Record<string, unknown>): never {
        if (body["type"] === "closed") disk = disk.with(`revived ${String(body["id"])}`);
        message = messageOf(node, body);
        throw endOfStep;
      },
    },
    store: {
      has: holds,
      hasShareOf: () => disk.all("share").length > 0,
      sharesOf: () => sharesOn(disk),
    },
    vault: {
      holds,
      verify: nothing,
      secretFault: nothing,
      prove({ hash }: KeyEntry, context: Uint8Array): Uint8Array {
        disk = disk.with(`proved ${hash}`);
        return context;
      },
      erase: ({ proposal }: { proposal: string }) => (disk = disk.without(`share ${proposal}`)),
    },
    active: {
      has: (hash: string) => disk.has(`active ${hash}`),
      isUnused: (hash: string) => disk.has(`unused ${hash}`),
      add: (hash: string) => (disk = disk.without(`unused ${hash}`).with(`active ${hash}`)),
      remove(hash: string): void {
        if (disk.has(`active ${hash}`))
          disk = disk.without(`active ${hash}`).with(`unused ${hash}`);
      },
    },
    state: {
      msLeft: () => (isOver() ? 0 : undefined),
      setDelay: nothing,
      isUndestroyable: () => false,
      isClosed: (_key: string, id: string) => disk.has(`closed ${id}`),
      close: (_key: string, ids: string[]) =>
        (disk = disk.with(...ids.map((id): Fact => `closed ${id}`))),
      has: () => true,
      forget: () => (disk = disk.withoutAll("closed")),
    },
  };
  const erasures = new Erasures(options as unknown as ErasuresOptions, () => Promise.resolve());
  try {
    await new Dealings({ ...options, erasures } as unknown as DealingsOptions).advance(
      entryOf(dealing.hash)!,
    );
  } catch (error) {
    if (error !== endOfStep) throw error;
  }
  return { disk, message, hasReadClock };
}

/** The node knows only those of its events that the history shows, as after the loss of its journal. So it repeats the others. */
function isRecorded(record: KeyRecord, node: string, step: string, id: string): boolean {
  // Reports on a destruction would multiply the states, and the rules read them only after a restore.
  if (step === "erasure-scheduled")
    return record.destructions.includes(id) || findRetention(record, node, id) !== undefined;
  if (step === "closed") return findRetention(record, node, id)?.isClosed === true;
  const { parties, accepted, rejected, confirmed, proofs, erased } = dealingWith(record, id)!;
  const party = parties.indexOf(node) + 1;
  if (step === "accept") return accepted.has(party) || rejected.has(party);
  const senders = { reject: rejected, confirm: confirmed, prove: proofs, erase: erased }[step];
  if (senders === undefined) throw new Error(`the search does not know the step ${step}`);
  return senders.has(party);
}

/** The message for one event of a node. */
export function messageOf(sender: string, body: Record<string, unknown>): Message {
  const { type, proposal, id = proposal, holds, proof, seconds } = body;
  const details = [
    Array.isArray(holds) && `holds [${holds.join()}]`,
    typeof proof === "string" && `proof ${proof.slice(0, 4)}`,
    seconds !== undefined && "after the delay",
  ].filter(Boolean);
  const text = [`${sender} publishes ${String(type)} for ${String(id)}`, ...details].join(", ");
  // The rules test for the presence of fields, and JSON has no undefined ones.
  const fields = Object.entries(body).filter(([, value]) => value !== undefined);
  return { text, events: [{ body: Object.fromEntries(fields) }] };
}
