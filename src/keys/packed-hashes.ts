/**
 * @module A set of message hashes in few strings. A snapshot's sets grow with the history, and loading one string per hash
 * would slow every start.
 */

/** Hashes in hex, each with an optional suffix, between spaces, by their first digits. A hash whose string is full goes under a longer prefix. */
export type PackedHashes = Map<string, string>;

/** Bounds each search, even if a sender chooses messages whose hashes start alike. */
const fullLength = 4096;

export function hasHash(set: PackedHashes, hash: string): boolean {
  return freePrefix(set, hash) === undefined;
}

/** Returns false if the set already has the hash. */
export function addHash(set: PackedHashes, hash: string): boolean {
  const prefix = freePrefix(set, hash);
  if (prefix !== undefined) set.set(prefix, `${set.get(prefix) ?? " "}${hash} `);
  return prefix !== undefined;
}

/** Where to add the hash. Undefined if the set has it. */
function freePrefix(set: PackedHashes, hash: string): string | undefined {
  for (let digits = 2; ; digits++) {
    const prefix = hash.slice(0, digits);
    const packed = set.get(prefix) ?? "";
    if (packed.includes(` ${hash} `)) return undefined;
    if (packed.length < fullLength || prefix === hash) return prefix;
  }
}
