/**
 * @module Starts a further test file only while a processor is idle, like `make --load-average`. Some files compute, and
 * others wait for timers. A waiting cluster still uses up to a quarter of a core, so an overloaded run takes longer in total.
 */
import { availableParallelism, cpus } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { stretchTimeouts } from "./timeouts.js";

/** As `--jobs` in package.json. Files that were admitted while they waited can all compute at once. */
const mostFiles = 4;
const sampleMs = 2000;
const leastIdleCores = 0.4;
const longestWaitMs = 900_000;

/** One of Mocha's workers for each core never waits, so that a run also advances on a machine that others keep busy. */
async function awaitIdleProcessor(): Promise<void> {
  const rank = Number(process.env["MOCHA_WORKER_ID"] ?? 0) - availableParallelism() + 1;
  const deadline = performance.now() + longestWaitMs;
  // A later worker needs more samples in a row, so that two do not start in the same lull.
  for (let idleSamples = 0; idleSamples < rank && performance.now() < deadline;) {
    const before = idleMs();
    await sleep(sampleMs);
    idleSamples = idleMs() - before >= leastIdleCores * sampleMs ? idleSamples + 1 : 0;
  }
}

function idleMs(): number {
  return cpus().reduce((sum, { times }) => sum + times.idle, 0);
}

export const mochaHooks: Mocha.RootHookObject = {
  async beforeAll(this: Mocha.Context) {
    this.timeout(2 * longestWaitMs);
    if (this.test?.parent !== undefined) stretchTimeouts(this.test.parent, mostFiles);
    await awaitIdleProcessor();
  },
};
