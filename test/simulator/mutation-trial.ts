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
 * @throws if a failure says nothing about the check: the mutated code is broken, the unchanged code fails too, or
 * one of several edits is enough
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
    await requireMasking(name, words);
    return found;
  }
  return undefined;
}

/** Otherwise the catch would show nothing about the other checks that are removed with it. */
async function requireMasking(name: string, words: readonly string[]): Promise<void> {
  const { length } = mutationNamed(name).edits;
  if (length === 1) return;
  for (let part = 1; part <= length; part++) {
    const { failed } = await runBatch([...words, "--mutate", `${name}#${part}`]);
    if (failed.length > 0) throw new Error(`edit ${part} is caught alone: list the edits singly`);
  }
}
