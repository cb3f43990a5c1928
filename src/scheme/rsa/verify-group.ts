/**
 * @module Checks that a dealer's public record is consistent (Feldman, "A practical scheme for non-interactive
 * verifiable secret sharing", FOCS '87). The paper trusts the dealer, but here any client can deal. With
 * shares that are not on one polynomial, a dealer could make an honest party's signature shares look provably
 * invalid.
 */
import { modPow } from "bigint-mod-arith";
import { productOfPowers, publicPower } from "../math/modexp.js";
import { interpolation } from "../math/polynomial.js";
import { verificationKey } from "./group-key.js";
import { multiplierOf } from "./sharing.js";
import type { GroupKey } from "../types.js";

/**
 * Whether v_i = v^f(i) for one f of degree below k with f(0) = K·d. Key shares that match their v_i are then
 * mutually consistent. Also rejects a prime N, but the dealer is still trusted that N has two safe factors. A
 * node runs this for every dealing.
 */
export function verifyGroupKey(group: GroupKey): boolean {
  const { modulus, publicExponent, threshold, parties, verificationBase: v } = group;
  if (!isComposite(modulus)) return false;
  for (let party = threshold + 1; party <= parties; party++) {
    const { denominator, positive, negative } = interpolated(group, party);
    const own = productOfPowers([[verificationKey(group, party), denominator]], modulus);
    if ((own * negative - positive) % modulus !== 0n) return false;
  }
  // In the exponent D·f(0) = λ⁺ - λ⁻, f(0) = K·d, and e·d = 1.
  const { denominator, positive, negative } = interpolated(group, 0);
  const one = productOfPowers([[v, denominator * multiplierOf(group)]], modulus);
  const raised = (side: bigint): bigint => publicPower(group, side, publicExponent);
  return (one * raised(negative) - raised(positive)) % modulus === 0n;
}

/** Moduli that have passed `isComposite`, the oldest first. All dealings of a key have the same one. */
const composites = new Set<bigint>();
const maxComposites = 4096;

/** The test takes about 30 ms at 2048 bits, and 200 ms at 4096, so its result is remembered. */
function isComposite(modulus: bigint): boolean {
  if (composites.has(modulus)) return true;
  // OpenSSL tests every modulus for primality, which takes seconds if it is prime. So this test must not use OpenSSL.
  if (modPow(2n, modulus - 1n, modulus) === 1n) return false;
  const [oldest = modulus] = composites;
  if (composites.size >= maxComposites) composites.delete(oldest);
  composites.add(modulus);
  return true;
}

/**
 * v^(D·f(at)) from the keys of parties 1 … k. Returned as a fraction, because an inversion costs more than a
 * product.
 */
function interpolated(
  group: GroupKey,
  at: number,
): { denominator: bigint; positive: bigint; negative: bigint } {
  const quorum = Array.from({ length: group.threshold }, (_, i) => i + 1);
  const { denominator, coefficients } = interpolation(quorum, at);
  const product = (sign: bigint): bigint =>
    productOfPowers(
      quorum.flatMap((party, i) => {
        const exponent = sign * (coefficients[i] ?? 0n);
        return exponent > 0n ? [[verificationKey(group, party), exponent] as const] : [];
      }),
      group.modulus,
    );
  return { denominator, positive: product(1n), negative: product(-1n) };
}
