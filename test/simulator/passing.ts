/** @module Runs that a test expects to pass. */
import { expect } from "chai";
import { isSlow, tier } from "../support/slow.js";
import { batchOf, limitMsFor, runBatch, seedsOf, type Extent } from "./batches.js";
import type { Family } from "./families.js";
import type { Summary } from "./seeds.js";

export const extent: Extent = isSlow ? "long" : tier;
export const purposes: string[] = ["generation", "refresh", "redeal"];

/** A violation rejects, with its steps. */
export async function passing(words: readonly string[]): Promise<Summary> {
  const summary = await runBatch(words);
  if (summary.failed.length > 0) throw new Error(summary.report);
  return summary;
}

/** Runs the family's seeds of this tier, and gives the test the time for them. */
export async function passingFamily(test: Mocha.Context, family: Family): Promise<Summary> {
  const seeds = seedsOf(family, extent);
  test.timeout(limitMsFor(seeds.length));
  const summary = await passing(batchOf(seeds));
  expect(summary).to.include({ seeds: seeds.length });
  return summary;
}
