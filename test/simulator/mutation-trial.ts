/** @module Finds out whether the simulator notices that a safety check is gone. */
import { allScenarios, allSeedsOf, batchOf, directedBatch, runBatch } from "./batches.js";
import { mutationNamed, mutations } from "./mutations.js";
import type { Summary } from "./seeds.js";

/** The run that caught the mutation last time, and then all runs of the gate. */
export function batchesFor(name: string): (readonly string[])[] {
  const { caughtBy } = mutationNamed(name);
  const first = typeof caughtBy === "number" ? [`${caughtBy}`] : ["--scenarios", caughtBy];
  return [first, allScenarios, batchOf(allSeedsOf("gate")), directedBatch("gate")];
}

/** The command lines that have passed without a mutation. */
const passed = new Set<string>();

/** Makes the first runs of all mutations on the unchanged code, in two processes instead of one for each. */
export async function checkFirstRuns(): Promise<void> {
  const runs = new Set(Object.values(mutations).map(({ caughtBy }) => caughtBy));
  await requirePassing(allScenarios);
  await requirePassing(batchOf([...runs].filter((one) => typeof one === "number")));
  for (const name of Object.keys(mutations)) passed.add(batchesFor(name)[0]!.join(" "));
}

async function requirePassing(words: readonly string[]): Promise<void> {
  if (passed.has(words.join(" "))) return;
  const { failed, report } = await runBatch(words);
  if (failed.length > 0) throw new Error(`the unchanged code fails: ${report}`);
  passed.add(words.join(" "));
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
    await requirePassing(words);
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
