/** @module A seed's number decides which kind of cluster it simulates. */
import type { Dice } from "./dice.js";

/** `percent` is a family's part of the seeds in long runs. */
export const families = {
  /** Guards, and replacements of nodes. */
  installed: { first: 4_000_000, size: 5_000_000, percent: 70 },
  /** Clients deal the keys, as for RSA. */
  plain: { first: 1, size: 999_999, percent: 8 },
  joint: { first: 1_000_000, size: 1_000_000, percent: 4 },
  rosters: { first: 2_000_000, size: 1_000_000, percent: 8 },
  guards: { first: 3_000_000, size: 1_000_000, percent: 4 },
  losses: { first: 9_000_000, size: 1_000_000, percent: 6 },
} as const;

export type Family = keyof typeof families;

export const familyNames = Object.keys(families) as Family[];

export function isOf(family: Family, seed: number): boolean {
  const { first, size } = families[family];
  return seed >= first && seed < first + size;
}

/**
 * Such a seed costs two to fifteen times as much as another. Snapshots add writes, which shift the crashes, so they leave
 * out the seeds that have found defects.
 */
export function hasSnapshots(seed: number): boolean {
  return seed % 10 === 0 || (seed % 10 === 2 && seed !== 77_082);
}

export function drawSeed(dice: Dice): number {
  const urn = Object.values(families).flatMap((one) =>
    Array.from({ length: one.percent }, () => one),
  );
  const { first, size } = dice.pick(urn)!;
  return first + dice.below(size);
}
