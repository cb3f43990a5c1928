/**
 * @module Shamir sharing (1979) of a random secret among c custodians: any m recover it, and fewer learn
 * nothing. The secret encrypts a backup and is not a signing key.
 */
import { bytesToNumber, modulo, numberToBytes, randomBelow } from "./bytes.js";
import { inverse } from "./inverse.js";
import { evaluate, interpolation, randomPolynomial } from "./polynomial.js";
import type { RandomSource } from "../types.js";

/** A Mersenne prime, larger than any AES key. */
const prime = 2n ** 521n - 1n;
export const partLength = 66;

interface SharedSecret {
  readonly secret: Uint8Array;
  /** Custodian i's part is at index i-1. */
  readonly parts: readonly Uint8Array[];
}

/** The whole result is secret. */
export function shareSecret(
  threshold: number,
  custodians: number,
  random: RandomSource,
): SharedSecret {
  const constant = randomBelow(prime, random);
  const polynomial = randomPolynomial(constant, threshold, prime, random);
  return {
    secret: numberToBytes(constant, partLength),
    parts: Array.from({ length: custodians }, (_, i) =>
      numberToBytes(evaluate(polynomial, i + 1, prime), partLength),
    ),
  };
}

/** Recovers the secret from m parts, keyed by custodian (1…c). Wrong parts silently give a different secret. */
export function joinSecret(parts: ReadonlyMap<number, Uint8Array>): Uint8Array {
  const { denominator, coefficients } = interpolation([...parts.keys()], 0);
  const sum = [...parts.values()].reduce(
    (all, part, i) => all + (coefficients[i] ?? 0n) * bytesToNumber(part),
    0n,
  );
  const secret = modulo(sum * (inverse(denominator, prime) ?? 0n), prime);
  return numberToBytes(secret, partLength);
}
