/** @module Sizes as people read them: `256 MiB`. */

const byteUnits = ["B", "KiB", "MiB", "GiB", "TiB"] as const;

/** In the largest unit that leaves a whole number. */
export function formatBytes(bytes: number): string {
  let power = 0;
  while (power < byteUnits.length - 1 && bytes % 1024 ** (power + 1) === 0) power++;
  return `${bytes / 1024 ** power} ${byteUnits[power]}`;
}
