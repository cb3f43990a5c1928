/** @module Summarises lists of keys for messages. */

const maxNamed = 5;

export interface NamedKey {
  readonly keyId: string;
  readonly label?: string | undefined;
}

/** "keys ksk (0123abcd), zsk (4567cdef) and 3 more" */
export function keysText(keys: readonly NamedKey[]): string {
  const names = keys.map(({ keyId, label }) => {
    const id = keyId.slice(0, 8);
    return label === undefined ? id : `${label} (${id})`;
  });
  return `${keys.length === 1 ? "key" : "keys"} ${listText(names, maxNamed)}`;
}

/** "a, b and 3 more" */
export function listText(names: readonly string[], most: number = 20): string {
  const more = names.length > most ? ` and ${names.length - most} more` : "";
  return `${names.slice(0, most).join(", ")}${more}`;
}

/** Groups keys by a text, so that a fault that affects a thousand keys takes one line. Omits keys without a text. */
export function groupKeys<T>(
  keys: readonly T[],
  textOf: (key: T) => string | undefined,
): [text: string, keys: T[]][] {
  const groups = new Map<string, T[]>();
  for (const key of keys) {
    const text = textOf(key);
    if (text === undefined) continue;
    if (groups.get(text)?.push(key) === undefined) groups.set(text, [key]);
  }
  return [...groups];
}
