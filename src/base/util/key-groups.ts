/** @module Summarises lists of keys for messages. */

const maxNamed = 5;

export interface NamedKey {
  readonly keyId: string;
  readonly label?: string | undefined;
  /** Its zone, and if known its role and key tag, such as "example.com KSK 12345". */
  readonly name?: string | undefined;
}

/** Knot, OpenDNSSEC and others use a random id as the label. */
export const opaqueLabel: RegExp = /^[0-9a-f]{24,}$/i;

/** The label, the name, or both if the label means something to people. */
export function titleOf({ label, name }: Omit<NamedKey, "keyId">): string | undefined {
  if (name === undefined || label === undefined) return name ?? label;
  return opaqueLabel.test(label) ? name : `${label} [${name}]`;
}

/** "ksk (0123abcd)" */
export function keyText(key: NamedKey): string {
  const [title, id] = [titleOf(key), key.keyId.slice(0, 8)];
  return title === undefined ? id : `${title} (${id})`;
}

/** "keys ksk (0123abcd), zsk (4567cdef) and 3 more" */
export function keysText(keys: readonly NamedKey[]): string {
  return `${keys.length === 1 ? "key" : "keys"} ${listText(keys.map(keyText), maxNamed)}`;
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
): [text: string, keys: [T, ...T[]]][] {
  const groups = new Map<string, [T, ...T[]]>();
  for (const key of keys) {
    const text = textOf(key);
    if (text === undefined) continue;
    if (groups.get(text)?.push(key) === undefined) groups.set(text, [key]);
  }
  return [...groups];
}
