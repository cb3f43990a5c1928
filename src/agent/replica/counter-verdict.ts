/**
 * @module Decides from the servers' counters whether this server's copy of a large stream is damaged. Only a difference
 * counts, so a gap that all copies share is no damage. Pure.
 */
import type { Counters } from "./counters.js";
import { confirmMs, stallMs } from "./verdict.js";

/** A peer that hears of a doubt counts again within two seconds. One that rests needs up to 15. */
const recountMs = 10_000;
/** Each server applies a new limit at its own moment, and removes one entry for each that arrives until then. The difference outlasts the limit. */
export const limitSlack = 1000;

export interface CounterObservation {
  readonly own: Counters;
  /** Of the peers that report counters, as heard before `own` was read. */
  readonly peers: readonly Counters[];
  /** Whether NATS has nothing more to send to this server. It matters only if `isShort`. */
  readonly isCurrent: boolean;
}

export interface CounterAssessment {
  readonly damage?: string | undefined;
  /** Whether the server must not lead. That needs less proof than damage, because an election costs little. */
  readonly isUnfit?: boolean;
  /** Whether the copy's start has matched the peers' since the server started, which is when NATS notices lost files. */
  readonly isStartChecked?: boolean;
  /** Whether the suspicion is too strong to be lag, or one peer's missed trim. */
  readonly isLikely?: boolean;
  readonly first?: number;
  /** `last` is this server's newest entry when the suspicion arose. */
  readonly pending?: { readonly text: string; readonly sinceMs: number; readonly last: number };
}

interface Suspicion {
  readonly text: string;
  readonly waitMs: number;
  readonly isUrgent: boolean;
  /** The peers that have the entries. None if they are too few to outvote this server. */
  readonly witnesses: readonly Counters[];
}

export function isShort({ own, peers }: Pick<CounterObservation, "own" | "peers">): boolean {
  return peers.length > 0 && peers.every(({ last }) => last > own.last);
}

export function judgeCounters(
  before: CounterAssessment,
  seen: CounterObservation,
  nowMs: number,
): CounterAssessment {
  const { own, peers } = seen;
  // A copy that has lost its oldest entries has room, so it evicts nothing.
  const hasMoved = own.first > (before.first ?? Infinity);
  const isLevel = peers.length > 0 && !startsLate(seen);
  const isStartChecked = before.isStartChecked === true || hasMoved || isLevel;
  const found = suspicionOf(seen, isStartChecked);
  // The outage of the peer that has the entries must not clear the damage.
  const kept = found === undefined && peers.length >= 2 ? undefined : before.damage;
  const known = { first: own.first, isStartChecked, damage: kept, isUnfit: kept !== undefined };
  if (found === undefined) return known;
  const { text, waitMs, isUrgent, witnesses } = found;
  const old = before.pending?.text === text ? before.pending : undefined;
  const last = old?.last ?? own.last;
  // A peer that lags has yet to reach a shared gap, or to remove what this server has removed.
  const isWitnessed = witnesses.length > 0 && witnesses.every((peer) => peer.last >= last);
  const pending = { text, last, sinceMs: old !== undefined && isWitnessed ? old.sinceMs : nowMs };
  const damage = nowMs >= pending.sinceMs + waitMs ? text : kept;
  const isLikely = isUrgent && witnesses.length > 0 && (!isStartChecked || own.missing > 0);
  return { ...known, damage, pending, isLikely, isUnfit: isUrgent || damage !== undefined };
}

function startsLate({ own, peers }: CounterObservation): boolean {
  const isEarlier = (peer: Counters): boolean => {
    const slack = peer.first > 1 ? limitSlack : 0;
    return peer.first <= peer.last && peer.first + slack < own.first;
  };
  // One peer alone may have missed a trim.
  return peers.length > 0 && peers.every(isEarlier);
}

function suspicionOf(seen: CounterObservation, isStartChecked: boolean): Suspicion | undefined {
  const { own, peers, isCurrent } = seen;
  const [fuller] = peers
    .filter(({ missing }) => missing < own.missing)
    .toSorted((a, b) => b.last - a.last);
  if (fuller !== undefined) {
    // A peer that starts later may only have trimmed a shared gap first. Then this server soon does the same.
    const isCertain = own.missing > fuller.missing + Math.max(0, fuller.first - own.first);
    const text = `it lacks ${own.missing} of its entries`;
    return { text, waitMs: isCertain ? confirmMs : stallMs, isUrgent: true, witnesses: [fuller] };
  }
  const witnesses = peers.length >= 2 ? peers : [];
  if (startsLate(seen)) {
    const text = `it lacks the entries before ${own.first}`;
    const waitMs = isStartChecked ? stallMs : recountMs;
    return { text, waitMs, isUrgent: !isStartChecked, witnesses };
  }
  if (!isCurrent || !isShort(seen)) return undefined;
  // As leader, it would give new entries the numbers of those that it has lost, and its peers would skip them.
  const text = `it lacks the entries after ${own.last}`;
  return { text, waitMs: stallMs, isUrgent: true, witnesses };
}
