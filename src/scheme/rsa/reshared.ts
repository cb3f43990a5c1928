/** @module The numbers K, L and θ of a reshared RSA key: how they grow, and their encoding. */
import { HsmError } from "../../base/errors.js";
import { bitLength, bytesToNumber, concatBytes, numberToBytes } from "../math/bytes.js";
import { lengthOf } from "../math/engines.js";
import { isCoprime } from "../math/inverse.js";
import { factorial, interpolation } from "../math/polynomial.js";
import type { GroupKey, Reshared } from "../types.js";
import { hidingBits, multiplierOf, secretLimit, subShareLimit } from "./sharing.js";

/** No resharing may take L beyond this. */
export const maxResharedBits = 8192;
/** A refresh adds less than 2^6 times the L of the last resharing, so 2^32 epochs cannot reach this. */
const maxRefreshedBits = maxResharedBits + 64;
const version = 1;

type Size = Pick<GroupKey, "threshold" | "parties">;

/** The ranges of one dealing's polynomials. */
export interface Ranges {
  /** B: coefficients are uniform below it. */
  readonly coefficient: bigint;
  /** Y: sub-shares are below it. */
  readonly subShare: bigint;
}

/** The public numbers of a resharing, or of the refresh of a reshared key. */
export interface Step extends Ranges {
  /** Each dealer's constant term is this multiple of its share. In the order of the dealers. */
  readonly factors: readonly bigint[];
  readonly next: Reshared;
}

/** Constants are multiples of n'!, because a sub-share f(i) reveals the constant modulo i. */
export function resharingStep(
  base: GroupKey,
  plan: Size & { readonly dealers: readonly number[] },
): Step {
  const { denominator, coefficients } = interpolation(plan.dealers, 0);
  const delta = factorial(plan.parties);
  const factors = coefficients.map((one) => delta * one);
  const spread =
    secretLimit(base) * factors.reduce((sum, one) => sum + (one < 0n ? -one : one), 0n);
  const ranges = rangesOf(plan, spread);
  const multiplier = multiplierOf(base) * denominator * delta;
  const limit = BigInt(base.threshold) * ranges.subShare;
  return { ...ranges, factors, next: { multiplier, limit, spread } };
}

export function refreshStep(size: Size, reshared: Reshared): Step {
  const ranges = rangesOf(size, 2n * reshared.spread);
  const limit = reshared.limit + BigInt(size.threshold) * ranges.subShare;
  const factors = Array.from({ length: size.threshold }, () => 0n);
  return { ...ranges, factors, next: { ...reshared, limit } };
}

function rangesOf(size: Size, spread: bigint): Ranges {
  const coefficient = (BigInt(size.threshold) * spread) << hidingBits;
  return { coefficient, subShare: spread + subShareLimit(size, coefficient) };
}

export function isTooLong({ limit }: Reshared): boolean {
  return bitLength(limit) > maxResharedBits;
}

/** Assumes that the last k parties deal. Other dealers change the growth by some bits. */
export function resharingsLeft(group: GroupKey): number {
  const { threshold, parties } = group;
  if (threshold === 1) return 0;
  const dealers = Array.from({ length: threshold }, (_, i) => parties - threshold + 1 + i);
  for (let [count, base] = [0, group]; ; count++) {
    const { next } = resharingStep(base, { threshold, parties, dealers });
    if (isTooLong(next)) return count;
    base = { ...group, reshared: next };
  }
}

/** `version 1 ‖ K ‖ L ‖ θ`. Each number follows its length in two bytes, and has no leading zeros. */
export function resharedBytes({ multiplier, limit, spread }: Reshared): Uint8Array {
  const fields = [multiplier, limit, spread].flatMap((one) => [
    numberToBytes(BigInt(lengthOf(one)), 2),
    numberToBytes(one, lengthOf(one)),
  ]);
  return concatBytes([Uint8Array.of(version), ...fields]);
}

/** @throws HsmError `ERR_INVALID_MESSAGE` unless the bytes are canonical and the numbers in range */
export function parseReshared(
  bytes: Uint8Array,
  key: Size & Pick<GroupKey, "modulus" | "publicExponent">,
): Reshared {
  let end = 1;
  const take = (length: number): bigint => {
    end += length;
    return bytesToNumber(bytes.subarray(end - length, end));
  };
  const field = (): bigint => take(Number(take(2)));
  const reshared = Object.freeze({ multiplier: field(), limit: field(), spread: field() });
  const { multiplier, limit, spread } = reshared;
  const isValid =
    Buffer.compare(resharedBytes(reshared), bytes) === 0 &&
    bitLength(limit) <= maxRefreshedBits &&
    // If e divided K, anybody could share K·d = K/e, and the shares would not sign.
    isCoprime(multiplier % key.publicExponent, key.publicExponent) &&
    multiplier % factorial(key.parties) === 0n &&
    // θ sizes the masks of a refresh, so it must cover K·d.
    multiplier * (key.modulus / 4n) <= spread &&
    rangesOf(key, spread).subShare <= limit;
  if (isValid) return reshared;
  throw new HsmError("ERR_INVALID_MESSAGE", "group key: numbers of the resharing out of range");
}
