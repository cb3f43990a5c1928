/**
 * @module Shamir's polynomial, over Z_m or the integers, and Lagrange interpolation over the integers (Shoup 2000,
 * section 3, equation 1).
 */
import { randomBelow } from "./bytes.js";
import type { RandomSource } from "../types.js";

/** Coefficients of f(X) = constant + a_1·X + …, `threshold` many, those from a_1 on uniform in [0, limit). Secret. */
export function randomPolynomial(
  constant: bigint,
  threshold: number,
  limit: bigint,
  random: RandomSource,
): bigint[] {
  const higher = Array.from({ length: threshold - 1 }, () => randomBelow(limit, random));
  return [constant, ...higher];
}

/** f(x) by Horner's rule: mod m, or over the integers without it. */
export function evaluate(polynomial: readonly bigint[], x: number, order?: bigint): bigint {
  return polynomial.reduceRight((sum, coefficient) => {
    const next = sum * BigInt(x) + coefficient;
    return order === undefined ? next : next % order;
  }, 0n);
}

/** Δ = n! */
export function factorial(parties: number): bigint {
  let product = 1n;
  for (let factor = 2n; factor <= BigInt(parties); factor++) product *= factor;
  return product;
}

/** denominator·f(at) = Σ coefficient_i·f(i) over the quorum, for every f of degree below its size. */
export interface Interpolation {
  /** Above 0; divides n!. */
  readonly denominator: bigint;
  /** The numerators, in the order of the quorum. */
  readonly coefficients: readonly bigint[];
}

/**
 * Lagrange coefficients for distinct party indices. Divergence from the paper, which multiplies by
 * Δ = n! always: the least common denominator of this quorum is much smaller (1 for parties 1…k), and
 * so are the exponents. Any common multiple serves, as long as both sides of an equation use the same.
 */
export function interpolation(quorum: readonly number[], at: number): Interpolation {
  const fractions = quorum.map((i) => {
    let numerator = 1n;
    let denominator = 1n;
    for (const j of quorum) {
      if (j === i) continue;
      numerator *= BigInt(j - at);
      denominator *= BigInt(j - i);
    }
    const divisor = greatestCommonDivisor(numerator, denominator);
    return { numerator: numerator / divisor, denominator: denominator / divisor };
  });
  const denominator = leastCommonMultiple(fractions.map((f) => f.denominator));
  const coefficients = fractions.map((f) => (f.numerator * denominator) / f.denominator);
  return { denominator, coefficients };
}

/** Above 0, whatever signs the numbers have. */
export function leastCommonMultiple(numbers: readonly bigint[]): bigint {
  const multiple = numbers.reduce(
    (all, number) => (all * number) / greatestCommonDivisor(all, number),
    1n,
  );
  return multiple < 0n ? -multiple : multiple;
}

/** The sign is unspecified. Plain Euclid: for small numbers, or where speed does not matter. */
export function greatestCommonDivisor(a: bigint, b: bigint): bigint {
  while (b !== 0n) [a, b] = [b, a % b];
  return a;
}
