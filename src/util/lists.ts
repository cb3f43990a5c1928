/** @module Replacements for `flat` and `flatMap` on the signing path. In Node.js 20, those call V8's runtime for each element. */

export function flattened<T>(lists: readonly (readonly T[])[]): T[] {
  return ([] as T[]).concat(...lists);
}

export function defined<T>(list: readonly (T | undefined)[]): T[] {
  return list.filter((one) => one !== undefined);
}
