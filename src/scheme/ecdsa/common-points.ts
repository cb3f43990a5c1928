/**
 * @module Interpolation at 0 in the exponent, from the parties' published points. Among 2t+1 points on a
 * polynomial of degree t, at least t+1 are honest and determine it, so corrupt parties cannot influence the
 * result.
 */
import { HsmError } from "../../base/errors.js";
import { defined } from "../../base/util/lists.js";
import { subsets } from "../math/subsets.js";
import type { EcdsaCurve } from "./curves.js";
import { arithmeticOf } from "./native.js";
import { interpolation, leastCommonMultiple } from "../math/polynomial.js";

/** A party's points, one per input, concatenated. They may be invalid. */
export interface PartyPoints {
  readonly party: number;
  readonly points: Uint8Array;
}

/**
 * A factor that clears the denominators of every interpolation at 0 among these parties. Dividing instead
 * would take a full-length scalar multiplication, which costs as much as everything else together.
 */
export function scaleOf(parties: readonly number[], degree: number): number {
  // With exactly 2t+1 parties, only windows of consecutive parties are interpolated.
  const isExact = parties.length === 2 * degree + 1;
  const denominators = isExact
    ? listWindows(parties, degree).map((some) => interpolation(some, 0).denominator)
    : parties.map((i) =>
        parties.reduce((product, j) => (j === i ? product : product * BigInt(j - i)), 1n),
      );
  return Number(leastCommonMultiple(denominators));
}

/** Every window of t+1 consecutive items. */
function listWindows<T>(list: readonly T[], degree: number): (readonly T[])[] {
  return list.slice(degree).map((_, i) => list.slice(i, i + degree + 1));
}

/**
 * `scale` times the value at 0 for each input, if 2t+1 parties agree on all inputs. Undefined if more parties
 * are needed.
 * @throws HsmError `ERR_INVALID_KEY_SHARE` if 2t+1 others agree, and the points of `own` are not on their
 * polynomials
 */
export function commonPoints(
  curve: EcdsaCurve,
  published: readonly PartyPoints[],
  own: number,
  degree: number,
  scale: number,
): readonly Uint8Array[] | undefined {
  // A party that was paused has lost its own round message. That says nothing about its key share.
  if (!published.some(({ party }) => party === own)) return undefined;
  let candidates = published;
  while (candidates.length > 2 * degree) {
    const found = valuesAtZero(curve, candidates, degree, scale);
    const failed = found.indexOf(undefined);
    if (failed < 0) {
      if (candidates.some(({ party }) => party === own)) return defined(found);
      const text =
        "the values that this node derives from its key share are inconsistent with those of the other nodes";
      throw new HsmError("ERR_INVALID_KEY_SHARE", text);
    }
    candidates = largestAgreement(curve, candidates, failed, degree, scale);
  }
  return undefined;
}

/** Whether all points are on one polynomial, and `point` is its value at 0. */
export function isCommonPoint(
  curve: EcdsaCurve,
  point: Uint8Array,
  published: readonly PartyPoints[],
  degree: number,
): boolean {
  const scale = scaleOf(
    published.map(({ party }) => party),
    degree,
  );
  const [found] = valuesAtZero(curve, published, degree, scale);
  const [expected] = arithmeticOf(curve).commonSums([point], [[scale]]);
  return found !== undefined && expected !== undefined && Buffer.compare(found, expected) === 0;
}

/** All parties that lie on one polynomial with some 2t+1 for this input. Empty if no 2t+1 agree. */
function largestAgreement(
  curve: EcdsaCurve,
  published: readonly PartyPoints[],
  input: number,
  degree: number,
  scale: number,
): readonly PartyPoints[] {
  const agree = (some: readonly PartyPoints[]): boolean => {
    const one = some.map(({ party, points }) => ({
      party,
      points: points.subarray(input * curve.pointLength, (input + 1) * curve.pointLength),
    }));
    return valuesAtZero(curve, one, degree, scale)[0] !== undefined;
  };
  for (const some of subsets(published, 2 * degree + 1)) {
    if (!agree(some)) continue;
    const enough = some.slice(0, degree + 1);
    return published.filter((one) => some.includes(one) || agree([...enough, one]));
  }
  return [];
}

/**
 * Adjacent windows share t points. If they also give the same value at 0, they define the same polynomial.
 * Comparing all windows therefore checks every party's point, and computes the result redundantly.
 */
function valuesAtZero(
  curve: EcdsaCurve,
  published: readonly PartyPoints[],
  degree: number,
  scale: number,
): (Uint8Array | undefined)[] {
  const parties = published.map(({ party }) => party);
  const rows = listWindows(parties, degree).map((some, first) => {
    const { denominator, coefficients } = interpolation(some, 0);
    const times = scale / Number(denominator);
    return parties.map((_, i) => times * Number(coefficients[i - first] ?? 0n));
  });
  const points = published.map((one) => one.points);
  return arithmeticOf(curve).commonSums(points, rows);
}
