/**
 * @module Decides whether a share is overdue, from the shares that were found on the stream. Elapsed time is no
 * measure, because followers answer reads even without a leader, and the node may be disconnected. Only seconds
 * in which newer shares were stored count.
 */
import { dropOldest } from "../../base/util/bounded-map.js";

/** A share that the client used. */
export interface UsedShare {
  readonly node: string;
  readonly subject: string;
  /** Its number in its node's hash chain. */
  readonly n: number;
  /** By the node's clock. */
  readonly signedMs: number;
  /** When it was used, by the client's clock. */
  readonly seenMs: number;
}

interface StoredShare extends UsedShare {
  /** By the clock of the stream's leader. */
  readonly storedMs: number;
}

const secondMs = 1000;
/** A node republishes a share at least every 1.5 s, so it tries at least twice in this many seconds of a working stream. */
const ownSeconds = 5;
/** After an outage, a node's pause between tries equals the length of the outage, up to this limit. */
const maxPauseSeconds = 10;
/** The same for shares of any node: a node takes at most half a minute to notice that its own link is dead. */
const anySeconds = 55;
/** How many seconds are kept per node. */
const maxSeconds = 64;

export class StoredShares {
  /** Node → second → its newest share that was stored in that second. */
  readonly #byNode = new Map<string, Map<number, StoredShare>>();

  add({ node, subject, n, signedMs, seenMs }: UsedShare, storedMs: number): void {
    const share = { node, subject, n, signedMs, seenMs, storedMs };
    const seconds = this.#byNode.getOrInsertComputed(node, () => new Map());
    const second = secondOf(share.storedMs);
    if (share.n >= (seconds.get(second)?.n ?? 0)) seconds.set(second, share);
    dropOldest(seconds, maxSeconds);
  }

  /** In the order of storage. The client may use shares in another order than their nodes published them. */
  newerThan({ node, n, seenMs }: UsedShare): StoredShare[] {
    return [...this.#byNode.values()]
      .flatMap((seconds) => Array.from(seconds.values()))
      .filter((one) =>
        one.node === node ? one.n > n : Math.min(one.seenMs, one.storedMs) > seenMs,
      )
      .toSorted((a, b) => a.storedMs - b.storedMs);
  }

  /** Whether the stream has worked long enough for an honest node to store the share. */
  isOverdue(share: UsedShare): boolean {
    const newer = this.newerThan(share);
    if (secondsOf(newer).length >= anySeconds) return true;
    const own = secondsOf(newer.filter(({ node }) => node === share.node));
    const [first, enough, last] = [own[0], own[ownSeconds - 1], own.at(-1)];
    if (first === undefined || enough === undefined || last === undefined) return false;
    const idleSeconds = enough - Math.min(first, secondOf(share.seenMs) + 1) - (ownSeconds - 1);
    return last >= enough + Math.min(maxPauseSeconds, idleSeconds);
  }

  /** Whether the share was already signed at a time of the stream's clock. */
  wasSignedBy({ node, signedMs }: UsedShare, streamMs: number): boolean {
    // A share that seems to be stored before it was signed shows how far the node's clock is ahead.
    const found = [...(this.#byNode.get(node)?.values() ?? [])];
    const aheadMs = Math.max(0, ...found.map((one) => one.signedMs - one.storedMs));
    return signedMs - aheadMs <= streamMs;
  }
}

function secondOf(ms: number): number {
  return Math.floor(ms / secondMs);
}

function secondsOf(shares: readonly StoredShare[]): number[] {
  return [...new Set(shares.map(({ storedMs }) => secondOf(storedMs)))];
}
