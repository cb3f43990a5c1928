/**
 * @module Who deals when shares are refreshed, after others have complained. When a node says that another one's piece was
 * wrong, or did not come, one of both lies, or the network keeps them apart: nothing shows which.
 */
import type { DealingRecord } from "../../keys/dealing.js";

export class Quarrels {
  /** Party → how little it is to be tried again. */
  readonly #counts = new Map<number, number>();
  /** Party → those with whom it disagrees about a piece that came. No network does that. */
  readonly #disputes = new Map<number, Set<number>>();

  /** It did not do its part. */
  distrust(party: number, points = 2): void {
    this.#counts.set(party, (this.#counts.get(party) ?? 0) + points);
  }

  hear({ complaints }: DealingRecord): void {
    for (const [party, { missing, wrong }] of complaints) {
      for (const dealer of [...missing, ...wrong]) {
        // One of both may lie. If that is the dealer, the other one can deal.
        this.distrust(party, 1);
        this.distrust(dealer);
      }
      for (const dealer of wrong) {
        this.#dispute(party, dealer);
        this.#dispute(dealer, party);
      }
    }
  }

  /** k parties, those with the fewest quarrels. */
  dealersOf({ parties, threshold }: DealingRecord): number[] {
    const countOf = (party: number): number => this.#counts.get(party) ?? 0;
    return parties
      .map((_, i) => i + 1)
      .toSorted((one, other) => countOf(one) - countOf(other) || one - other)
      .slice(0, threshold)
      .toSorted((one, other) => one - other);
  }

  /** Who disagrees with k others, one of whom is honest, has lied: only then there is a name to tell. */
  misbehavingAmong({ parties, threshold }: DealingRecord): string[] {
    return parties.filter((_, i) => (this.#disputes.get(i + 1)?.size ?? 0) >= threshold);
  }

  #dispute(one: number, other: number): void {
    this.#disputes.set(one, new Set([...(this.#disputes.get(one) ?? []), other]));
  }
}
