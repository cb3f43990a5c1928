/** @module Builds records whose optional fields are absent instead of undefined. */

/** A field that may be undefined becomes optional. */
type DefinedFields<T> = {
  [Name in keyof T as undefined extends T[Name] ? never : Name]: T[Name];
} & {
  [Name in keyof T as undefined extends T[Name] ? Name : never]?: Exclude<T[Name], undefined>;
};

/** Copies the fields that are not undefined, in their order. */
export function omitUndefined<const T extends object>(fields: T): DefinedFields<T> {
  const defined: Record<string, unknown> = {};
  for (const name in fields) {
    if (fields[name] !== undefined) defined[name] = fields[name];
  }
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the loop does what the type describes
  return defined as DefinedFields<T>;
}
