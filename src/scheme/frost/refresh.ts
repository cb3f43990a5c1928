/**
 * @module Dealerless refresh of Ed25519 shares: x_i' = x_i + Σ g_j(i) mod L, for random polynomials with
 * g_j(0) = 0 (Herzberg et al., "Proactive secret sharing", CRYPTO '95). All secret arithmetic is constant-time,
 * and secrets are zeroed after use.
 */
import { randomBytes } from "node:crypto";
import { HsmError } from "../../errors.js";
import { elementLength, type Points } from "./edwards.js";
import { scalarOf } from "./attempt.js";
import type { Contribution } from "../scheme.js";
import { availablePoints, type Curve } from "./sodium.js";
import type { RandomSource } from "../types.js";

/** A dealer's polynomial: k-1 coefficients, and B times each. */
export function contributeFrost(
  curve: Curve,
  threshold: number,
  random: RandomSource = randomBytes,
): Contribution {
  const coefficients = Array.from({ length: threshold - 1 }, () => {
    const bytes = random(2 * elementLength);
    const coefficient = curve.reduce(bytes);
    bytes.fill(0);
    return coefficient;
  });
  return {
    commitments: coefficients.map((coefficient) => curve.multiplyBase(coefficient)),
    pieceOf(party) {
      const at = scalarOf(BigInt(party));
      const zero = new Uint8Array(elementLength);
      // Horner's rule; the constant is 0.
      return [zero, ...coefficients].reduceRight((sum, coefficient) => {
        const next = curve.multiplyAdd(at, sum, coefficient);
        sum.fill(0);
        return next;
      }, new Uint8Array(elementLength));
    },
    erase() {
      for (const coefficient of coefficients) coefficient.fill(0);
    },
  };
}

/**
 * Each Y_i' = Y_i + Σ g_j(i)·B, in bytes.
 * @throws HsmError `ERR_INVALID_MESSAGE` if a commitment is invalid, or a party's new share would be 0
 */
export function refreshedPoints(
  verificationKeys: readonly Uint8Array[],
  threshold: number,
  commitments: readonly (readonly Uint8Array[])[],
  points: Points = availablePoints(),
): Uint8Array[] {
  const areValid = commitments.every(
    (one) => one.length === threshold - 1 && one.every((point) => points.isGenerator(point)),
  );
  if (!areValid) throw outOfRange("commitments are out of range");
  const sums = Array.from({ length: threshold - 1 }, (_, i) =>
    commitments.flatMap((one) => one[i] ?? []).reduce((sum, one) => points.add(sum, one)),
  );
  return verificationKeys.map((key, i) => {
    const change = pointAt(points, sums, i + 1);
    const point = change === undefined ? change : points.add(key, change);
    // The last dealer has seen the others' commitments, and could choose its own to cancel a party's share.
    if (point !== undefined && points.isGenerator(point)) return point;
    throw outOfRange(`party ${i + 1} would have no share`);
  });
}

/** Σ i^t·C_t over t = 1, 2, …, by Horner's rule. Undefined if a partial sum is the identity. */
function pointAt(
  points: Points,
  commitments: readonly Uint8Array[],
  party: number,
): Uint8Array | undefined {
  const at = scalarOf(BigInt(party));
  let sum: Uint8Array | undefined;
  for (const one of commitments.toReversed()) {
    sum = points.multiply(at, sum === undefined ? one : points.add(sum, one));
    if (sum === undefined) return undefined;
  }
  return sum;
}

function outOfRange(what: string): HsmError {
  return new HsmError("ERR_INVALID_MESSAGE", what);
}

/**
 * The sum of the scalars.
 * @throws HsmError `ERR_INVALID_KEY_SHARE` for a sub-share that is out of range
 */
export function addSubShares(
  curve: Curve,
  scalar: Uint8Array,
  subShares: readonly Uint8Array[],
): Uint8Array {
  const one = scalarOf(1n);
  return subShares.reduce((sum, subShare) => {
    if (!curve.isReduced(subShare)) {
      sum.fill(0);
      throw new HsmError("ERR_INVALID_KEY_SHARE", "a sub-share is out of range");
    }
    const next = curve.multiplyAdd(one, subShare, sum);
    sum.fill(0);
    return next;
  }, scalar);
}

/** Whether a party's sub-share matches its dealer's commitments. */
export function isFrostSubShare(
  curve: Curve,
  { parties, threshold }: { readonly parties: number; readonly threshold: number },
  party: number,
  commitments: readonly Uint8Array[],
  subShare: Uint8Array,
): boolean {
  const isParty = Number.isInteger(party) && party >= 1 && party <= parties;
  if (!isParty || !curve.isReduced(subShare) || commitments.length !== threshold - 1) {
    return false;
  }
  try {
    const expected = pointAt(curve, commitments, party);
    return expected !== undefined && Buffer.from(curve.multiplyBase(subShare)).equals(expected);
  } catch {
    // The sub-share is 0 or invalid, or a commitment is not a point.
    return false;
  }
}
