/**
 * @module Chooses the dealers of a refresh after complaints. A complaint about an invalid or missing sub-share
 * proves nothing: the dealer, the complainer or the network may be at fault.
 */
import type { DealingRecord } from "../../keys/dealing.js";

export class Complaints {
  /** Party → penalty points. Parties with fewer points are preferred as dealers. */
  readonly #penalties = new Map<number, number>();
  /** Party → its opponents in complaints about invalid sub-shares, which the network cannot cause. */
  readonly #disputes = new Map<number, Set<number>>();

  /** Penalises parties that failed to do their part. */
  distrust(parties: readonly number[], points = 2): void {
    for (const party of parties)
      this.#penalties.set(party, (this.#penalties.get(party) ?? 0) + points);
  }

  add({ complaints }: DealingRecord): void {
    for (const [party, { missing, wrong }] of complaints) {
      const accused = [...missing, ...wrong];
      // Either may be at fault. A dealer gets the larger penalty, so that the complainer deals first.
      this.distrust([party], accused.length);
      this.distrust(accused);
      for (const dealer of wrong) {
        this.#dispute(party, dealer);
        this.#dispute(dealer, party);
      }
    }
  }

  /** The k parties with the fewest penalty points. */
  dealersOf({ parties, threshold }: DealingRecord): number[] {
    const penaltyOf = (party: number): number => this.#penalties.get(party) ?? 0;
    return parties
      .map((_, i) => i + 1)
      .toSorted((one, other) => penaltyOf(one) - penaltyOf(other) || one - other)
      .slice(0, threshold)
      .toSorted((one, other) => one - other);
  }

  /** A party that is in dispute with k others has misbehaved, because at least one of them is honest. */
  misbehavingAmong({ parties, threshold }: DealingRecord): string[] {
    return parties.filter((_, i) => (this.#disputes.get(i + 1)?.size ?? 0) >= threshold);
  }

  #dispute(one: number, other: number): void {
    this.#disputes.set(one, new Set([...(this.#disputes.get(one) ?? []), other]));
  }
}
