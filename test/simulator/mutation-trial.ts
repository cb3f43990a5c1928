/** @module Finds out whether the simulator notices that a safety check is gone. */
import { batchesOf, runBatch } from "./batches.js";
import { mutationNamed } from "./mutations.js";
import type { Summary } from "./seeds.js";

/** The run that caught the mutation last time, and then all runs of `npm test`. */
export function batchesFor(name: string): (readonly string[])[] {
  const { caughtBy } = mutationNamed(name);
  const first = typeof caughtBy === "number" ? [`${caughtBy}`] : ["--scenarios", caughtBy];
  return [first, ...Object.values(batchesOf(false))];
}

/**
 * Returns the first violation under the mutation, or undefined if there is none.
 * @throws if a failure says nothing about the check: the mutated code is broken, or the unchanged code fails too
 */
export async function firstCatch(
  name: string,
  batches: readonly (readonly string[])[],
): Promise<Summary["failed"][number] | undefined> {
  for (const words of batches) {
    const [found] = (await runBatch([...words, "--mutate", name])).failed;
    if (found === undefined) continue;
    if (found.invariant === "defect")
      throw new Error(`the mutated code throws in "${found.run}": ${found.text}`);
    const unchanged = await runBatch(words);
    if (unchanged.failed.length > 0)
      throw new Error(`the unchanged code fails too: ${unchanged.report}`);
    return found;
  }
  return undefined;
}
