/** @module Factors an RSA modulus, given the private exponent. */
import { Exponentiator } from "../math/modexp.js";
import { greatestCommonDivisor } from "../math/polynomial.js";

/** Each base fails with probability 1/2 at most. */
const maxBases = 128n;

/**
 * Finds p and q from a positive multiple of λ(N), through a non-trivial square root of 1 (Miller, "Riemann's
 * hypothesis and tests for primality", 1976). A multiple of only p−1 or q−1 suffices too, as in Pollard's p−1 method.
 * Undefined if no base yields a factor.
 */
export function factorsBy(
  modulus: bigint,
  multiple: bigint,
): { readonly p: bigint; readonly q: bigint } | undefined {
  if (multiple <= 0n) return undefined;
  let odd = multiple;
  let twos = 0;
  for (; odd % 2n === 0n; odd /= 2n) twos++;
  const exponentiator = new Exponentiator(modulus).setExponent(odd);
  try {
    for (let base = 2n; base < 2n + maxBases; base++) {
      let root = exponentiator.power(base);
      for (let squarings = 0; squarings < twos && root !== 1n; squarings++) {
        const square = (root * root) % modulus;
        if (square === 1n && root !== modulus - 1n) {
          const p = greatestCommonDivisor(modulus, root - 1n);
          return { p, q: modulus / p };
        }
        root = square;
      }
      const p = greatestCommonDivisor(modulus, root - 1n);
      if (p !== 1n && p !== modulus) return { p, q: modulus / p };
    }
    return undefined;
  } finally {
    exponentiator.erase();
  }
}
