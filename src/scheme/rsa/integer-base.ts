/**
 * @module The verification base of an imported RSA key. Proofs bind shares only modulo the order of the base, and anyone who
 * knows the primes can find a base of small order. So the base follows from the public key, and no dealer chooses it.
 */
import { createHash } from "node:crypto";
import { bytesToNumber } from "../math/bytes.js";
import { productOfPowers } from "../math/modexp.js";
import type { GroupKey } from "../types.js";

/** The primes up to `maxParties`. */
const smallPrimes = [2n, 3n, 5n, 7n, 11n, 13n, 17n, 19n, 23n, 29n, 31n];
/** A power by this has no component of small order. In practice, p-1 contains none of these primes to a higher power. */
export const smooth: bigint = 2n * smallPrimes.reduce((all, prime) => all * prime ** 64n, 1n);
/** Each joint dealing squares the base at most once. The limit bounds the work for a forged epoch. */
const maxSquarings = 1024;

/** The secrecy proof needs n! to be invertible modulo the order of v. */
export function derivedBase(modulus: bigint): bigint {
  const text = modulus.toString(16);
  const outputLength = Math.ceil(text.length / 2) + 16;
  const hash = createHash("shake256", { outputLength }).update(`thsm/v1 rsa base\0${text}`);
  return productOfPowers([[bytesToNumber(hash.digest()) % modulus, smooth]], modulus);
}

/** Whether the group's base is `base`, squared at most `dealings` times. Their orders then differ only by a power of two. */
export function descendsFrom(group: GroupKey, base: bigint, dealings: number): boolean {
  let power = base;
  for (let squarings = 0; squarings <= Math.min(dealings, maxSquarings); squarings++) {
    if (power === group.verificationBase) return true;
    power = (power * power) % group.modulus;
  }
  return false;
}
