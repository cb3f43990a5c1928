/**
 * @module The dealer of a key that was made elsewhere: shares of n!·d over the integers, see `sharing.ts`. Runs in a
 * process of its own that exits afterwards, like the other one.
 */
import { randomBytes } from "node:crypto";
import {
  type DealOptions,
  type DealtKey,
  randomUnit,
  requireThreshold,
  withRecord,
} from "./dealer.js";
import { isExponent } from "./group-key.js";
import { areWhole, inverse } from "../math/inverse.js";
import { Exponentiator } from "../math/modexp.js";
import {
  evaluate,
  factorial,
  greatestCommonDivisor,
  randomPolynomial,
} from "../math/polynomial.js";
import { coefficientLimit } from "./sharing.js";
import type { RsaPrivateKey } from "../types.js";

/** Up to the most parties that there are. */
const smallPrimes = [2n, 3n, 5n, 7n, 11n, 13n, 17n, 19n, 23n, 29n, 31n];
/** No p-1 is divided by such a power of them. */
const smooth = smallPrimes.reduce((product, prime) => product * prime ** 64n, 1n);
/** v is whole at the first try, unless p-1 or q-1 has small factors only; then the key is worth nothing. */
const maxTries = 16;

/**
 * Deals the key that belongs to these numbers, whose ranges `requireDealable` checks.
 * @throws RangeError for a threshold that the scheme does not take, and for numbers that are no key
 */
export function dealOverIntegers({
  p,
  q,
  publicExponent,
  parties,
  threshold,
  random = randomBytes,
}: RsaPrivateKey & DealOptions): DealtKey {
  requireThreshold(threshold, parties);
  if (!isExponent(publicExponent, parties)) {
    throw new RangeError(`${parties} parties cannot sign with exponent ${publicExponent}`);
  }
  const modulus = p * q;
  const privateExponent = inverse(publicExponent, exponentOfGroup({ p, q }));
  if (privateExponent === undefined) throw new RangeError("public exponent has no inverse");
  const terms = { modulus, publicExponent, threshold, parties, sharing: "integers" } as const;
  const constant = factorial(parties) * privateExponent;
  const polynomial = randomPolynomial(constant, threshold, coefficientLimit(terms), random);
  // v has no component of a small order: n! is invertible modulo the order of v, as the proof of secrecy needs it.
  const exponentiator = new Exponentiator(modulus).setExponent(2n * smooth);
  for (let tries = 0; tries < maxTries; tries++) {
    const base = exponentiator.power(randomUnit(modulus, random));
    const dealt = withRecord(terms, (party) => evaluate(polynomial, party), base);
    if (areWhole([base, ...dealt.group.verificationKeys], modulus)) return dealt;
  }
  throw new RangeError("p - 1 and q - 1 have only small factors");
}

/** λ(N): every unit to this power is 1. */
export function exponentOfGroup({ p, q }: Pick<RsaPrivateKey, "p" | "q">): bigint {
  return ((p - 1n) * (q - 1n)) / greatestCommonDivisor(p - 1n, q - 1n);
}
