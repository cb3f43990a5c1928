/**
 * @module A random secret that any m of c people have together (Shamir 1979): modulo a prime, so that fewer of them know
 * nothing of it. It is no key of a scheme: a backup is encrypted with it.
 */
import { bytesToNumber, modulo, numberToBytes, randomBelow } from "./bytes.js";
import { inverse } from "./inverse.js";
import { evaluate, interpolation, randomPolynomial } from "./polynomial.js";
import type { RandomSource } from "../types.js";

/** A Mersenne prime. Its numbers are longer than any key of AES needs. */
const prime = 2n ** 521n - 1n;
export const partLength = 66;

export interface SharedSecret {
  readonly secret: Uint8Array;
  /** Of person i at index i-1. */
  readonly parts: readonly Uint8Array[];
}

/** All of it is secret. */
export function shareSecret(threshold: number, people: number, random: RandomSource): SharedSecret {
  const constant = randomBelow(prime, random);
  const polynomial = randomPolynomial(constant, threshold, prime, random);
  return {
    secret: numberToBytes(constant, partLength),
    parts: Array.from({ length: people }, (_, i) =>
      numberToBytes(evaluate(polynomial, i + 1, prime), partLength),
    ),
  };
}

/** Out of m parts, by person: 1…c. Of others comes another secret. */
export function joinSecret(parts: ReadonlyMap<number, Uint8Array>): Uint8Array {
  const { denominator, coefficients } = interpolation([...parts.keys()], 0);
  const sum = [...parts.values()].reduce(
    (all, part, i) => all + (coefficients[i] ?? 0n) * bytesToNumber(part),
    0n,
  );
  const secret = modulo(sum * (inverse(denominator, prime) ?? 0n), prime);
  return numberToBytes(secret, partLength);
}
