/** @module Keeps a map from growing without end. */

/** Call this after each insertion. If the map has more than `most` entries, it deletes the one that was inserted first. */
export function dropOldest<Key>(map: Map<Key, unknown>, most: number): void {
  if (map.size <= most) return;
  const [oldest] = map.keys();
  if (oldest !== undefined) map.delete(oldest);
}
