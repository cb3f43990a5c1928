/**
 * @module What a polynomial is at 0, when parties publish only its values times the base point. Of 2t+1 points on one
 * polynomial of degree t at least t+1 are honest ones, and these have it determined: nobody can turn it.
 */
import { HsmError } from "../../errors.js";
import { type Point, sumsOf } from "./points.js";
import { interpolation, leastCommonMultiple } from "../math/polynomial.js";
import { subsets } from "../rsa/quorum.js";

/** A party's points, one an input. */
export interface Published {
  readonly party: number;
  readonly points: readonly Point[];
}

/**
 * A number that makes every interpolation at 0 that these parties can need one with integers: a division would be a
 * multiplication by a number as long as a secret, which costs as much as all the rest.
 */
export function scaleOf(parties: readonly number[], degree: number): number {
  // Where all are needed, they are taken in their order.
  const isExact = parties.length === 2 * degree + 1;
  const denominators = isExact
    ? neighbours(parties, degree).map((some) => interpolation(some, 0).denominator)
    : parties.map((i) =>
        parties.reduce((product, j) => (j === i ? product : product * BigInt(j - i)), 1n),
      );
  return Number(leastCommonMultiple(denominators));
}

/** Each t+1 that follow each other. */
function neighbours<T>(list: readonly T[], degree: number): (readonly T[])[] {
  return Array.from({ length: list.length - degree }, (_, i) => list.slice(i, i + degree + 1));
}

/**
 * `scale` times the value at 0 for each input, when 2t+1 parties agree on all of them; undefined when it takes more
 * parties.
 * @throws HsmError `ERR_INVALID_KEY_SHARE` when 2t+1 others agree, and `own` points are not on their polynomials
 */
export function commonPoints(
  published: readonly Published[],
  own: number,
  degree: number,
  scale: number,
): readonly Point[] | undefined {
  // A party that was paused has forgotten its own word. That says nothing about its key share.
  if (!published.some(({ party }) => party === own)) return undefined;
  let believed = published;
  while (believed.length > 2 * degree) {
    const found = valuesAtZero(believed, degree, scale);
    const failed = found.indexOf(undefined);
    if (failed < 0) {
      if (believed.some(({ party }) => party === own)) return found.filter(isThere);
      const text =
        "the values that this node derives from its key share are inconsistent with those of the other nodes";
      throw new HsmError("ERR_INVALID_KEY_SHARE", text);
    }
    believed = largestAgreement(believed, failed, degree, scale);
  }
  return undefined;
}

/** Whether all points are on one polynomial, and `point` is its value at 0. */
export function isCommonPoint(
  point: Point,
  published: readonly Published[],
  degree: number,
): boolean {
  const scale = scaleOf(
    published.map(({ party }) => party),
    degree,
  );
  const [found] = valuesAtZero(published, degree, scale);
  const [expected] = sumsOf([[{ factor: scale, point }]]);
  return isSame(found, expected);
}

/** All parties that agree with some 2t+1 on this input; none when nobody does. */
function largestAgreement(
  published: readonly Published[],
  input: number,
  degree: number,
  scale: number,
): readonly Published[] {
  const agree = (some: readonly Published[]): boolean => {
    const one = some.map(({ party, points }) => ({
      party,
      points: points.slice(input, input + 1),
    }));
    return valuesAtZero(one, degree, scale)[0] !== undefined;
  };
  for (const some of subsets(published, 2 * degree + 1)) {
    if (!agree(some)) continue;
    const enough = some.slice(0, degree + 1);
    return published.filter((one) => some.includes(one) || agree([...enough, one]));
  }
  return [];
}

/**
 * Neighbours in the list share all but one point. When every t+1 neighbours give the same value at 0, they therefore
 * give the same polynomial: so the value is computed more than once, by other numbers, and nobody's point is left out.
 */
function valuesAtZero(
  published: readonly Published[],
  degree: number,
  scale: number,
): (Point | undefined)[] {
  const windows = neighbours(published, degree).map((some) => {
    const parties = some.map(({ party }) => party);
    const { denominator, coefficients } = interpolation(parties, 0);
    const times = scale / Number(denominator);
    return some.map(({ points }, i) => ({ points, factor: times * Number(coefficients[i] ?? 0n) }));
  });
  const inputs = published[0]?.points.length ?? 0;
  const sums = sumsOf(
    Array.from({ length: inputs }, (_, input) =>
      windows.map((some) =>
        some.flatMap(({ points, factor }) => {
          const point = points[input];
          return point === undefined ? [] : [{ factor, point }];
        }),
      ),
    ).flat(),
  );
  return Array.from({ length: inputs }, (_, input) => {
    const [first, ...others] = sums.slice(input * windows.length, (input + 1) * windows.length);
    return others.every((other) => isSame(first, other)) ? first : undefined;
  });
}

function isSame(one: Point | undefined, other: Point | undefined): boolean {
  return one !== undefined && one.x === other?.x && one.y === other.y;
}

function isThere<T>(value: T | undefined): value is T {
  return value !== undefined;
}
