/** @module How many of a key's nodes sign: more than half of them, and at most all. */

/** Most parties of a key. Everything that is computed per party or per factor of n! is bounded by it. */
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

/** The smallest number that is more than half: what signs where nobody says otherwise. */
export function majorityOf(parties: number): number {
  return Math.floor(parties / 2) + 1;
}
