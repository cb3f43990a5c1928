/** @module Replacements for `flat` and `flatMap` on the signing path. Those take half as long again. */

export function flattened<T>(lists: readonly (readonly T[])[]): T[] {
  return ([] as T[]).concat(...lists);
}

export function defined<T>(list: readonly (T | undefined)[]): T[] {
  return list.filter((one) => one !== undefined);
}
