/**
 * @module The dealer: a key from two safe primes, split into n shares (Shoup 2000, section 3,
 * "The dealer"). Runs in a process of its own that exits afterwards: the arithmetic modulo m is
 * `bigint` and neither constant in time nor erasable.
 */
import { randomBytes } from "node:crypto";
import { isValidThreshold } from "../../base/util/threshold.js";
import { bitLength, numberToBytes, randomBelow } from "../math/bytes.js";
import { isModulusSize } from "./group-key.js";
import { inverse, isCoprime } from "../math/inverse.js";
import { KeyShare } from "./key-share.js";
import { Exponentiator } from "../math/modexp.js";
import { evaluate, randomPolynomial } from "../math/polynomial.js";
import { hasTopBits, isSafePrime } from "./primes.js";
import { secretLength } from "./sharing.js";
import { type GroupKey, publicExponent, type RandomSource } from "../types.js";

/** A freshly dealt key. The shares are secret: erase them once they are encrypted. */
export interface DealtKey {
  readonly group: GroupKey;
  /** Party i's share is at index i-1. */
  readonly shares: readonly KeyShare[];
}

export interface DealOptions {
  /** Safe primes whose lengths differ by at most one bit, with their two top bits set (`generateSafePrime`). Secret. */
  readonly p: bigint;
  readonly q: bigint;
  /** n, 1 … 32 */
  readonly parties: number;
  /** k, n/2 < k <= n */
  readonly threshold: number;
  readonly random?: RandomSource;
}

/**
 * Deals d = e^-1 mod m into shares of a polynomial of degree k-1 over Z_m.
 * @throws RangeError for primes that are equal, too close, not safe or not of a supported size, and
 * for a threshold that the scheme does not take.
 */
export function dealKey({ p, q, parties, threshold, random = randomBytes }: DealOptions): DealtKey {
  requireThreshold(threshold, parties);
  checkPrimes(p, q);
  const modulus = p * q;
  const order = ((p - 1n) / 2n) * ((q - 1n) / 2n);
  const privateExponent = inverse(publicExponent, order);
  if (privateExponent === undefined) throw new RangeError("public exponent has no inverse");

  const polynomial = randomPolynomial(privateExponent, threshold, order, random);
  const root = randomUnit(modulus, random);
  return withRecord(
    { modulus, publicExponent, threshold, parties },
    (party) => evaluate(polynomial, party, order),
    root ** 2n % modulus,
  );
}

/** @throws RangeError */
export function requireThreshold(threshold: number, parties: number): void {
  if (isValidThreshold(threshold, parties)) return;
  throw new RangeError(`expected n/2 < k <= n, got ${threshold} of ${parties}`);
}

type KeyParameters = Pick<
  GroupKey,
  "modulus" | "publicExponent" | "threshold" | "parties" | "sharing"
>;

/** Builds the key shares and the matching public record. Used by both RSA dealers. */
export function withRecord(
  parameters: KeyParameters,
  shareOf: (party: number) => bigint,
  verificationBase: bigint,
): DealtKey {
  const { modulus, parties } = parameters;
  const secrets = Array.from({ length: parties }, (_, i) => shareOf(i + 1));
  const exponentiator = new Exponentiator(modulus);
  const verificationKeys = secrets.map((secret) =>
    exponentiator.setExponent(secret).power(verificationBase),
  );
  exponentiator.erase();
  const modulusBits = bitLength(modulus);
  const group = Object.freeze({
    ...parameters,
    modulusBits,
    modulusLength: Math.ceil(modulusBits / 8),
    verificationBase,
    verificationKeys: Object.freeze(verificationKeys),
  });
  const length = secretLength(group);
  return {
    group,
    shares: secrets.map((secret, i) => new KeyShare(i + 1, numberToBytes(secret, length))),
  };
}

function checkPrimes(p: bigint, q: bigint): void {
  const bits = bitLength(p * q);
  const half = Math.floor(bits / 2);
  const [larger, smaller] = p > q ? [p, q] : [q, p];
  if (!isModulusSize(bits) || !hasTopBits(larger, bits - half) || !hasTopBits(smaller, half)) {
    throw new RangeError("primes are not of a supported size");
  }
  // FIPS 186-5, A.1.3 (also refuses p = q): Fermat's method factors moduli of close primes.
  if ((larger - smaller) >> BigInt(half - 100) === 0n) throw new RangeError("primes are too close");
  if (!isSafePrime(p) || !isSafePrime(q)) throw new RangeError("primes are not safe");
}

/** The root of v. Its square generates Q_N with overwhelming probability. */
export function randomUnit(modulus: bigint, random: RandomSource): bigint {
  for (;;) {
    const root = randomBelow(modulus, random);
    if (root > 1n && root < modulus - 1n && isCoprime(root, modulus)) return root;
  }
}
