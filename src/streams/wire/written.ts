/**
 * @module The readers' formats, as types for the code that writes a message.
 *
 * The compiler finds a misspelt optional field only in an object literal that has such a type, and not through a spread.
 * So give each part of a message its type where you build it, and write an absent field as `undefined`, which JSON omits.
 */

/** A message of one of the formats `Format`, without the fields `Added`, which a later step supplies. */
export type Written<Format, Added extends PropertyKey = never> = Format extends unknown
  ? {
      readonly [Name in keyof Format as Exclude<Name, Added>]:
        | Value<Format[Name]>
        | Absent<Format[Name]>;
    }
  : never;

/** Some fields of a message. */
export type Fields<Format> = Partial<Written<Format>>;

/** A node's message before the journal adds it to the node's hash chain. */
export type Unchained<Format> = Written<Format, "n" | "prev">;

type Value<Read> = Read extends readonly (infer Item)[] ? readonly Item[] : Read;
type Absent<Read> = undefined extends Read ? undefined : never;
