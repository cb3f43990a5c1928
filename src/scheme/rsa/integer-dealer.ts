/**
 * @module Deals an imported RSA key as shares of n!·d over the integers (see `sharing.ts`). Like `dealer.ts`,
 * it runs in a short-lived process.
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
import { areNonDegenerate, inverse } from "../math/inverse.js";
import { Exponentiator } from "../math/modexp.js";
import {
  evaluate,
  factorial,
  greatestCommonDivisor,
  randomPolynomial,
} from "../math/polynomial.js";
import { coefficientLimit } from "./sharing.js";
import { verifyGroupKey } from "./verify-group.js";
import type { GroupKey, RsaPrivateKey } from "../types.js";

/** The primes up to `maxParties`. */
const smallPrimes = [2n, 3n, 5n, 7n, 11n, 13n, 17n, 19n, 23n, 29n, 31n];
/** In practice, p-1 contains none of these primes to a higher power. */
export const smooth: bigint = smallPrimes.reduce((product, prime) => product * prime ** 64n, 1n);
/** The first v passes unless p-1 or q-1 is smooth, in which case the key is insecure anyway. */
const maxTries = 16;

/**
 * Deals a key that `requireDealable` has accepted. It keeps the verification base of `replaced` if that is safe, because
 * nodes accept the new holders' proofs only for that base (`haveOneBase`).
 * @throws RangeError for an unsupported threshold or an invalid key
 */
export function dealOverIntegers({
  p,
  q,
  publicExponent,
  parties,
  threshold,
  random = randomBytes,
  replaced,
}: RsaPrivateKey & DealOptions & { readonly replaced?: GroupKey | undefined }): DealtKey {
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
  // Remove v's small-order components: the secrecy proof needs n! to be invertible modulo the order of v.
  const exponentiator = new Exponentiator(modulus).setExponent(2n * smooth);
  const kept = replaced && reusableBase(replaced, { p, q, publicExponent });
  for (let tries = 0; tries < maxTries; tries++) {
    const base = (tries === 0 && kept) || exponentiator.power(randomUnit(modulus, random));
    const dealt = withRecord(parameters, (party) => evaluate(polynomial, party), base);
    if (areNonDegenerate([base, ...dealt.group.verificationKeys], modulus)) return dealt;
  }
  throw new RangeError("p - 1 and q - 1 have only small factors");
}

/** A dealing publishes the signature of its base, so a base may be reused only if its record has already done that. */
function reusableBase(group: GroupKey, key: RsaPrivateKey): bigint | undefined {
  const isSameKey = group.modulus === key.p * key.q && group.publicExponent === key.publicExponent;
  if (!isSameKey || !verifyGroupKey(group)) return undefined;
  const order = exponentOfGroup(key);
  const exponentiator = new Exponentiator(group.modulus);
  const rough = order / greatestCommonDivisor(order, smooth);
  const lacksSmallOrders = exponentiator.setExponent(rough).power(group.verificationBase) === 1n;
  exponentiator.erase();
  return lacksSmallOrders ? group.verificationBase : undefined;
}

/** λ(N): every unit to this power is 1. */
export function exponentOfGroup({ p, q }: Pick<RsaPrivateKey, "p" | "q">): bigint {
  return ((p - 1n) * (q - 1n)) / greatestCommonDivisor(p - 1n, q - 1n);
}
