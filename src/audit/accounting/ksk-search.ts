/** @module Matches a KSK's uses with the served sets. It spreads the guessing over the rounds, so that no signer can stall one. */
import { setImmediate as yieldTurn } from "node:timers/promises";
import { likelyInceptions, usesOfSet } from "./key-sets.js";
import type { KeySet, SeenKey, Use, ZoneState } from "./ksk-state.js";

export interface Ksk {
  readonly name: string;
  readonly zone: ZoneState;
  readonly key: SeenKey;
}

/** One guess covers the uses of this many minutes, and takes up to a few seconds. */
const batchSize = 4;
const searchMs = 10_000;

export class UseSearch {
  /** The uses that have been guessed for a set, since its RRSIGs last changed. */
  readonly #searched = new WeakMap<KeySet, { periods: KeySet["periods"]; uses: WeakSet<Use> }>();
  #leftMs = searchMs;

  startRound(): void {
    this.#leftMs = searchMs;
  }

  /** Returns the explained uses, each with the expiration of its RRSIG. */
  async explain(
    list: readonly Use[],
    ksks: readonly Ksk[],
    graceMs: number,
  ): Promise<Map<Use, number>> {
    const [left, explained] = [new Map(list.map((use) => [use.id, use])), new Map<Use, number>()];
    // A withdrawn set may have a compromised key.
    const mayExplain = (set: KeySet, use: Use): boolean => set.seenMs >= use.timeMs - graceMs;
    const match = (ksk: Ksk, set: KeySet, inceptions?: readonly number[]): void => {
      for (const [use, expirationMs] of left.size === 0
        ? []
        : usesOfSet(ksk, set, left, inceptions))
        if (mayExplain(set, use) && left.delete(use.id)) explained.set(use, expirationMs);
    };
    for (const ksk of ksks) for (const set of ksk.zone.sets) match(ksk, set);
    for (const ksk of ksks) {
      for (const set of ksk.zone.sets) {
        const searched = this.#searchedFor(set);
        while (this.#leftMs > 0) {
          const open = [...left.values()].filter(
            (use) => mayExplain(set, use) && !searched.has(use),
          );
          // Zones that share a KSK are signed at about the same time, and one guess covers them all.
          const minutes = [...new Set(open.map(minuteOf))].slice(0, batchSize);
          const batch = open.filter((use) => minutes.includes(minuteOf(use)));
          if (batch.length === 0) break;
          const startMs = performance.now();
          match(
            ksk,
            set,
            likelyInceptions(
              ksk.zone,
              minutes.map((minute) => 60 * minute),
            ),
          );
          for (const use of batch) searched.add(use);
          this.#leftMs -= performance.now() - startMs;
          await yieldTurn();
        }
      }
    }
    return explained;
  }

  #searchedFor(set: KeySet): WeakSet<Use> {
    let known = this.#searched.get(set);
    if (known?.periods !== set.periods)
      this.#searched.set(set, (known = { periods: set.periods, uses: new WeakSet() }));
    return known.uses;
  }
}

function minuteOf({ timeMs }: Use): number {
  return Math.ceil(timeMs / 60_000);
}
