/**
 * @module A set of message hashes in at most 256 strings. A snapshot's sets grow with the history, and loading one
 * string per hash would slow every start.
 */

/** Hashes in hex, between spaces, by their first two digits. */
export type PackedHashes = Map<string, string>;

export function hasHash(set: PackedHashes, hash: string): boolean {
  return set.get(hash.slice(0, 2))?.includes(` ${hash} `) === true;
}

/** Returns false if the set already has the hash. */
export function addHash(set: PackedHashes, hash: string): boolean {
  if (hasHash(set, hash)) return false;
  const prefix = hash.slice(0, 2);
  set.set(prefix, `${set.get(prefix) ?? " "}${hash} `);
  return true;
}
