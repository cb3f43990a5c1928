/**
 * @module Inverses and GCDs by Lehmer's algorithm (Knuth, TAOCP 2, section 4.5.2, algorithm L, with Collins'
 * condition). Most steps use the leading 52 bits in floating point, which is six times faster than extended
 * Euclid on `bigint`. Variable-time: for public values, and for the dealer, which an attacker cannot time.
 */

const wordBits = 52;

/** `value`^-1 mod `modulus` in [1, modulus), or undefined when they share a factor. */
export function inverse(value: bigint, modulus: bigint): bigint | undefined {
  const [divisor, cofactor] = reduce(value, modulus, 1n);
  if (divisor !== 1n) return undefined;
  return cofactor < 0n ? cofactor + modulus : cofactor;
}

/**
 * The inverse of each value, or undefined if it has none. Costs one inversion, plus three products per value
 * (Montgomery's trick). If any value has no inverse, each is inverted separately.
 */
export function inverses(values: readonly bigint[], modulus: bigint): (bigint | undefined)[] {
  const products: bigint[] = [];
  for (const value of values) products.push(((products.at(-1) ?? 1n) * value) % modulus);
  let rest = inverse(products.at(-1) ?? 1n, modulus);
  const found: (bigint | undefined)[] = [];
  for (let i = values.length - 1; i >= 0; i--) {
    const value = values[i] ?? 1n;
    if (rest === undefined) {
      found.push(inverse(value, modulus));
    } else {
      found.push(((products[i - 1] ?? 1n) * rest) % modulus);
      rest = (rest * value) % modulus;
    }
  }
  return found.toReversed();
}

/** Whether gcd(`value`, `modulus`) = 1. */
export function isCoprime(value: bigint, modulus: bigint): boolean {
  return reduce(value, modulus, 0n)[0] === 1n;
}

/**
 * Whether no value is 0, 1 or -1 modulo a factor of `modulus`. If N is a product of safe primes, the square of
 * any such value generates the whole group of squares.
 */
export function areNonDegenerate(values: readonly bigint[], modulus: bigint): boolean {
  const product = values.reduce(
    (all, value) => (((all * value) % modulus) * ((value * value - 1n) % modulus)) % modulus,
    1n,
  );
  return isCoprime(product, modulus);
}

/**
 * The greatest common divisor g of 0 <= value < modulus, and for `start` = 1 the t with
 * t·value ≡ g mod modulus. `start` = 0 keeps t at 0, which saves the work on it.
 */
function reduce(value: bigint, modulus: bigint, start: bigint): [bigint, bigint] {
  let [larger, smaller] = [modulus, value];
  let [t0, t1] = [0n, start];
  let shift = leadingShift(larger);
  while (smaller !== 0n) {
    const leading = BigInt(shift);
    const step = lehmerStep(Number(larger >> leading), Number(smaller >> leading));
    if (step === undefined) {
      const quotient = larger / smaller;
      [larger, smaller] = [smaller, larger - quotient * smaller];
      [t0, t1] = [t1, t0 - quotient * t1];
      shift = leadingShift(larger);
    } else {
      const [u0, v0, u1, v1] = [BigInt(step.u0), BigInt(step.v0), BigInt(step.u1), BigInt(step.v1)];
      [larger, smaller] = [u0 * larger + v0 * smaller, u1 * larger + v1 * smaller];
      if (start !== 0n) [t0, t1] = [u0 * t0 + v0 * t1, u1 * t0 + v1 * t1];
      // The leading word tells how much shorter both became; counting the bits would cost more.
      shift = Math.max(0, shift + Math.ceil(Math.log2(step.leading + 1)) - wordBits);
    }
  }
  return [larger, t0];
}

function leadingShift(value: bigint): number {
  return Math.max(0, value.toString(16).length * 4 - wordBits);
}

/** Several Euclid steps as a matrix (u0 v0; u1 v1) on (larger, smaller), and the remaining leading word. */
interface LehmerStep {
  readonly u0: number;
  readonly v0: number;
  readonly u1: number;
  readonly v1: number;
  readonly leading: number;
}

/**
 * As many of Euclid's quotients as the leading words a >= b decide, or undefined when they decide
 * none. All values stay below 2^53, where the division and its floor are exact.
 */
function lehmerStep(first: number, second: number): LehmerStep | undefined {
  let [a, b] = [first, second];
  let [u0, v0, u1, v1] = [1, 0, 0, 1];
  while (b !== 0) {
    const quotient = Math.floor(a / b);
    const rest = a - quotient * b;
    const [u2, v2] = [u0 - quotient * u1, v0 - quotient * v1];
    // Collins' condition: the quotient is the same for every continuation of a and b.
    if (rest < Math.abs(v2) || b - rest < Math.abs(v2) + Math.abs(v1)) break;
    [a, b] = [b, rest];
    [u0, v0, u1, v1] = [u1, v1, u2, v2];
  }
  return v0 === 0 ? undefined : { u0, v0, u1, v1, leading: a };
}
