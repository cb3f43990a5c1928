/** @module Ranges of sequence numbers. Both ends are included. */
export type Range = readonly [first: number, last: number];

export function within(ranges: readonly Range[], [from, to]: Range): Range[] {
  return ranges
    .map(([first, last]): Range => [Math.max(first, from), Math.min(last, to)])
    .filter(([first, last]) => first <= last);
}

/** `ranges` and the result are in ascending order. */
export function without(ranges: readonly Range[], removed: readonly Range[]): readonly Range[] {
  return removed.reduce(
    (rest, [from, to]) => [
      ...within(rest, [1, from - 1]),
      ...within(rest, [to + 1, Number.MAX_SAFE_INTEGER]),
    ],
    ranges,
  );
}
