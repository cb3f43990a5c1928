/** @module The valid thresholds: more than half of a key's nodes, and at most all. */

/** Bounds everything that is computed per party or per factor of n!. */
export const maxParties = 32;

/** Whether k of n is a choice that the schemes take: integers, n/2 < k <= n <= 32. */
export function isValidThreshold(threshold: number, parties: number): boolean {
  return (
    Number.isInteger(threshold) &&
    Number.isInteger(parties) &&
    parties >= 1 &&
    parties <= maxParties &&
    2 * threshold > parties &&
    threshold <= parties
  );
}

/** The smallest majority, which is the default threshold. */
export function majorityOf(parties: number): number {
  return Math.floor(parties / 2) + 1;
}

/** Party numbers in the order in which messages list them. */
export function ascending(parties: Iterable<number>): number[] {
  return [...parties].toSorted((a, b) => a - b);
}
