/**
 * @module What depends on how the parties share d. Shoup shares it modulo m = p'q', which takes safe primes. Ordinary
 * primes have no such m: that of their key has small factors, by which Lagrange's denominators do not divide, and shares
 * modulo it would tell of these factors. So n!·d is shared over the integers, modulo nothing (Rabin, "A simplified
 * approach to threshold and proactive RSA", CRYPTO '98): n! takes all denominators, and coefficients that are long
 * enough hide it. Whoever refreshes shares knows no m either, and so refreshed ones are of n!·d, too.
 */
import { factorial } from "../math/polynomial.js";
import type { GroupKey } from "../types.js";

type Shape = Pick<GroupKey, "modulus" | "threshold" | "parties" | "sharing" | "verificationRoot">;

/** What k-1 shares tell of d is a statistical distance of 2^-144: with 2^16 dealings of a key still below 2^-128. */
const hidingBits = 144n;
/** A key's shares may be refreshed so often: their length is that of the last time. */
export const mostRefreshes: number = 2 ** 16;

/** K: the shares are those of K·d. */
export function multiplierOf({
  sharing,
  parties,
  verificationRoot,
}: Pick<Shape, "sharing" | "parties" | "verificationRoot">): bigint {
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
 * B: a refresh adds polynomials whose coefficients are below this. Whoever knows k-1 shares before it, and those of any
 * k-1 parties after it, could have seen the same with any other d: polynomials of two such worlds differ in coefficients
 * that are integers and together at most B/2^144. They are the differences of two polynomials like those above; where m
 * is the modulus, each is 0 at 0 and takes back on k-1 parties by how much their shares differ, multiples of n! up to
 * n!·m. Neither depends on how often there was a refresh.
 */
export function refreshLimit({ modulus, sharing, threshold, parties }: Shape): bigint {
  const difference =
    sharing === undefined
      ? interpolationBound(parties, threshold) * (modulus / 4n + 1n)
      : BigInt(threshold) * modulus;
  return (2n * factorial(parties) * difference) << hidingBits;
}

/**
 * At least κ, the largest sum over i in C, k-1 of the parties, of (1/i)·Π (1+j)/|i-j| over the other j in C: as large are
 * the coefficients of a polynomial that is 0 at 0 and up to ±1 on C. Each i gets the best j for itself, so that there
 * is no need to try all C. Rounded up.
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

/** With many parties one takes milliseconds, and the length of every share depends on it. */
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

/** Y: what a party gets of a polynomial with zero at 0 and coefficients below `limit` is below this. */
export function pieceLimit(
  { threshold, parties }: Pick<Shape, "threshold" | "parties">,
  limit: bigint,
): bigint {
  let powers = 0n;
  for (let degree = 1n; degree < BigInt(threshold); degree++) powers += BigInt(parties) ** degree;
  return limit * powers;
}

/** Every s_i is below this. A party knows no m: modulo that s_i < m = (p-1)(q-1)/4 < N/4. */
export function secretLimit(group: Shape): bigint {
  const { modulus, sharing, parties, threshold, verificationRoot } = group;
  const dealt =
    sharing === undefined
      ? multiplierOf(group) * (modulus / 4n + 1n)
      : factorial(parties) * modulus + pieceLimit(group, coefficientLimit(group));
  if (verificationRoot === undefined) return dealt;
  const pieces = BigInt(mostRefreshes * threshold);
  return dealt + pieces * pieceLimit(group, refreshLimit(group));
}

/** Bytes that hold every s_i. */
export function secretLength(group: Shape & Pick<GroupKey, "modulusLength">): number {
  return group.sharing === undefined && group.verificationRoot === undefined
    ? group.modulusLength
    : Math.ceil(secretLimit(group).toString(16).length / 2);
}

/**
 * Whether other parties' shares can prove one wrong. Not with primes that somebody else has chosen and may know: he can
 * deal shares, or find numbers of a small order, by which an honest party's share looks wrong beside the others. What it
 * proves itself is right all the same.
 */
export function provesByOthers({ sharing }: Pick<Shape, "sharing">): boolean {
  return sharing === undefined;
}
