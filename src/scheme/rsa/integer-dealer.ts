/**
 * @module Deals an imported RSA key as shares of n!·d over the integers (see `sharing.ts`). Like `dealer.ts`,
 * it runs in a short-lived process.
 */
import { randomBytes } from "node:crypto";
import { type DealOptions, type DealtKey, requireThreshold, withRecord } from "./dealer.js";
import { derivedBase } from "./integer-base.js";
import { isExponent } from "./group-key.js";
import { areNonDegenerate, inverse } from "../math/inverse.js";
import {
  evaluate,
  factorial,
  greatestCommonDivisor,
  randomPolynomial,
} from "../math/polynomial.js";
import { coefficientLimit } from "./sharing.js";
import type { RsaPrivateKey } from "../types.js";

/**
 * Deals a key that `requireDealable` has accepted.
 * @throws RangeError for an unsupported threshold or an invalid key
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
  const parameters = { modulus, publicExponent, threshold, parties, sharing: "integers" } as const;
  const constant = factorial(parties) * privateExponent;
  const polynomial = randomPolynomial(constant, threshold, coefficientLimit(parameters), random);
  const base = derivedBase(modulus);
  const dealt = withRecord(parameters, (party) => evaluate(polynomial, party), base);
  if (areNonDegenerate([base, ...dealt.group.verificationKeys], modulus)) return dealt;
  throw new RangeError("p - 1 and q - 1 have only small factors");
}

/** λ(N): every unit to this power is 1. */
export function exponentOfGroup({ p, q }: Pick<RsaPrivateKey, "p" | "q">): bigint {
  return ((p - 1n) * (q - 1n)) / greatestCommonDivisor(p - 1n, q - 1n);
}
