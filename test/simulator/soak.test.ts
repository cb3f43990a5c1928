/** @module Explores new seeds for `THSM_SOAK_SECONDS`. Without that variable and `SLOW=1`, it runs a few fixed ones. */
import { expect } from "chai";
import { needs, slow } from "../support/needs.js";
import { seed } from "../support/random.js";
import { isSlow } from "../support/slow.js";
import { limitMsFor, runBatch } from "./batches.js";

const seconds = Number(process.env["THSM_SOAK_SECONDS"] ?? 0);
const [origin, count] = isSlow ? [seed, 100] : [1, 3];
const words = seconds > 0 ? [seed, Number.MAX_SAFE_INTEGER, "--seconds", seconds] : [origin, count];
const limitMs = seconds > 0 ? Math.ceil(1000 * seconds) + limitMsFor(6) : limitMsFor(count);

/** The simulator prints each seed before its run, so the last one is also known after a crash or a hang. */
function fail(output: string): never {
  const last = [...output.matchAll(/^Seed (\d+)$/gm)].at(-1);
  if (last === undefined) throw new Error(output);
  const command = `node dist/test/simulator/main.js ${last[1]} --trace`;
  const details = output.slice(last.index + last[0].length);
  throw new Error(`simulator seed ${last[1]} fails. Replay it with: ${command}${details}`);
}

needs(slow).describe("the cluster simulator's soak test", () => {
  it("finds no invariant violation in runs with further random seeds", async () => {
    // Shrinking can take minutes, so it is left to the replay.
    const batch = [...words.map(String), "--explore", "--no-shrink"];
    const summary = await runBatch(batch, limitMs).catch((error: unknown) => fail(String(error)));
    if (summary.failed.length > 0) fail(summary.report);
    expect(summary.seeds).to.be.at.least(seconds > 0 ? 1 : count);
  }).timeout(limitMs + 10_000);
});
