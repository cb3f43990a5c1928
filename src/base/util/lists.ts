/** @module Helpers for lists. The first two replace `flat` and `flatMap` on the signing path, which take half as long again. */

export function flattened<T>(lists: readonly (readonly T[])[]): T[] {
  return ([] as T[]).concat(...lists);
}

export function defined<T>(list: readonly (T | undefined)[]): T[] {
  return list.filter((one) => one !== undefined);
}

/** The lines of a text, without those whose condition is false. */
export function presentLines(lines: readonly (string | false)[]): string[] {
  return lines.filter((line) => line !== false);
}
