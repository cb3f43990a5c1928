/**
 * @module The bounds that depend on how d is shared. Shoup shares d modulo m = p'q', which needs safe primes.
 * With ordinary primes m has small factors: Lagrange denominators are not invertible, and shares would leak
 * those factors. So n!·d is shared over the integers (Rabin, "A simplified approach to threshold and proactive
 * RSA", CRYPTO '98). n! clears all denominators, and long coefficients hide d. A refresh does not know m, so
 * refreshed shares are also shares of n!·d.
 */
import { factorial } from "../math/polynomial.js";
import type { GroupKey } from "../types.js";

type Shape = Pick<
  GroupKey,
  "modulus" | "threshold" | "parties" | "sharing" | "verificationRoot" | "reshared"
>;

/** k-1 shares hide d up to a statistical distance of 2^-144, or 2^-128 over 2^16 dealings of one key. */
export const hidingBits = 144n;
/** The maximum number of refreshes. Refreshed shares are sized for the last one. */
export const maxRefreshes: number = 2 ** 16;

/** K: the shares are those of K·d. */
export function multiplierOf({
  sharing,
  parties,
  verificationRoot,
  reshared,
}: Pick<Shape, "sharing" | "parties" | "verificationRoot" | "reshared">): bigint {
  if (reshared !== undefined) return reshared.multiplier;
  const isPlain = sharing === undefined && verificationRoot === undefined;
  return isPlain ? 1n : factorial(parties);
}

/**
 * Coefficients over the integers are below this. For any k-1 parties C and any two d there are polynomials that give C
 * the same shares. They differ by n!·(d-d')·Π(1-X/i) over i in C, whose coefficients are integers and together at most
 * k·n!·N.
 */
export function coefficientLimit({ modulus, threshold, parties }: Omit<Shape, "sharing">): bigint {
  return (BigInt(threshold) * factorial(parties) * modulus) << hidingBits;
}

/**
 * B: the bound on the coefficients of a refresh polynomial. An adversary's view of k-1 shares before a refresh
 * and any k-1 shares after it is consistent with any other d. The refresh polynomials of the two cases differ
 * by integer coefficients whose absolute values sum to at most B/2^144. That difference is the difference of
 * two polynomials like those of `coefficientLimit`. For sharing modulo m, each of the two is 0 at 0 and
 * cancels the differences between k-1 parties' shares, which are multiples of n! up to n!·m. Neither depends
 * on the number of earlier refreshes.
 */
export function refreshLimit({ modulus, sharing, threshold, parties }: Shape): bigint {
  const difference =
    sharing === undefined
      ? interpolationBound(parties, threshold) * (modulus / 4n + 1n)
      : BigInt(threshold) * modulus;
  return (2n * factorial(parties) * difference) << hidingBits;
}

/**
 * An upper bound on κ, the maximum over sets C of k-1 parties of Σ_{i in C} (1/i)·Π_{j in C, j≠i} (1+j)/|i-j|.
 * κ bounds the coefficients of a polynomial that is 0 at 0 and within ±1 on C. Each i is maximised separately,
 * which avoids enumerating all C. Rounded up.
 */
export function interpolationBound(parties: number, threshold: number): bigint {
  const name = `${threshold}/${parties}`;
  const known = interpolationBounds.get(name);
  if (known !== undefined) return known;
  const all = Array.from({ length: parties }, (_, i) => i + 1);
  const sums = all.map((i) => {
    const factors = all.flatMap((j) => (j === i ? [] : [[BigInt(1 + j), BigInt(Math.abs(i - j))]]));
    const best = largest(factors.map(fractionOf), threshold - 2);
    return best.reduce(times, { numerator: 1n, denominator: BigInt(i) });
  });
  const { numerator, denominator } = largest(sums, threshold - 1).reduce(plus, {
    numerator: 0n,
    denominator: 1n,
  });
  const bound = (numerator + denominator - 1n) / denominator;
  interpolationBounds.set(name, bound);
  return bound;
}

/** Cached: with many parties a bound takes milliseconds, and every share's length depends on it. */
const interpolationBounds = new Map<string, bigint>();

/** Above 0. Exact: floating-point numbers would round some bounds down. */
interface Fraction {
  readonly numerator: bigint;
  readonly denominator: bigint;
}

function fractionOf([numerator = 0n, denominator = 1n]: readonly bigint[]): Fraction {
  return { numerator, denominator };
}

function largest(fractions: readonly Fraction[], count: number): Fraction[] {
  const above = (one: Fraction, other: Fraction): number => {
    const difference = other.numerator * one.denominator - one.numerator * other.denominator;
    return difference > 0n ? 1 : difference < 0n ? -1 : 0;
  };
  return fractions.toSorted(above).slice(0, Math.max(0, count));
}

function times(one: Fraction, other: Fraction): Fraction {
  return {
    numerator: one.numerator * other.numerator,
    denominator: one.denominator * other.denominator,
  };
}

function plus(one: Fraction, other: Fraction): Fraction {
  return {
    numerator: one.numerator * other.denominator + other.numerator * one.denominator,
    denominator: one.denominator * other.denominator,
  };
}

/** Y: the bound on a sub-share of a polynomial that is 0 at 0 and has coefficients below `limit`. */
export function subShareLimit(
  { threshold, parties }: Pick<Shape, "threshold" | "parties">,
  limit: bigint,
): bigint {
  let powers = 0n;
  for (let degree = 1n; degree < BigInt(threshold); degree++) powers += BigInt(parties) ** degree;
  return limit * powers;
}

/** The bound on every s_i. Parties do not know m, so for sharing modulo m it uses m = (p-1)(q-1)/4 < N/4. */
export function secretLimit(group: Shape): bigint {
  if (group.reshared !== undefined) return group.reshared.limit;
  const { modulus, sharing, parties, threshold, verificationRoot } = group;
  const dealt =
    sharing === undefined
      ? multiplierOf(group) * (modulus / 4n + 1n)
      : factorial(parties) * modulus + subShareLimit(group, coefficientLimit(group));
  if (verificationRoot === undefined) return dealt;
  const subShares = BigInt(maxRefreshes * threshold);
  return dealt + subShares * subShareLimit(group, refreshLimit(group));
}

/** Bytes that hold every s_i. */
export function secretLength(group: Shape & Pick<GroupKey, "modulusLength">): number {
  return group.sharing === undefined &&
    group.verificationRoot === undefined &&
    group.reshared === undefined
    ? group.modulusLength
    : Math.ceil(secretLimit(group).toString(16).length / 2);
}

/**
 * Whether other parties' shares can prove a share invalid. For an imported key they cannot: anyone who knows
 * the primes can craft shares or small-order elements that make an honest share look inconsistent. An honest
 * party's own share proof still verifies.
 */
export function provesByOthers({ sharing }: Pick<Shape, "sharing">): boolean {
  return sharing === undefined;
}
