/** @module The command line of the simulator. `main.ts` describes it. */
import { hash as digestOf } from "node:crypto";
import { parseArgs } from "node:util";
import { planOf } from "./plan.js";
import { installPlatform } from "./platform.js";
import { shrink, simulate } from "./simulate.js";
import type { Violation } from "./world.js";

export interface Summary {
  seeds: number;
  readonly failed: number[];
  /** State → how many runs reached it. */
  readonly reached: Record<string, number>;
  /** Equal for equal runs. */
  digest: string;
}

const { values, positionals } = parseArgs({
  options: {
    also: { type: "string" },
    trace: { type: "boolean" },
    "keep-going": { type: "boolean" },
  },
  allowPositionals: true,
});
const [first = NaN, count = 1] = positionals.map(Number);
const also = values.also?.split(",").map(Number) ?? [];
if (![first, count, ...also].every((one) => Number.isSafeInteger(one))) {
  print("usage: main.js FIRST [COUNT] [--also SEED,…] [--trace] [--keep-going]");
  process.exit(2);
}

installPlatform();
// Refusals are exceptions, and their stacks would take much of the time.
if (values.trace !== true) Error.stackTraceLimit = 0;
const summary: Summary = { seeds: 0, failed: [], reached: {}, digest: "" };
for (const seed of [...Array.from({ length: count }, (_, i) => first + i), ...also]) {
  const { violation, reached, digest } = await simulate(planOf(seed));
  summary.seeds++;
  summary.digest = digestOf("sha256", summary.digest + digest, "hex");
  for (const state of reached) summary.reached[state] = (summary.reached[state] ?? 0) + 1;
  if (violation === undefined) continue;
  summary.failed.push(seed);
  await report(seed, violation);
  if (values["keep-going"] !== true) break;
}
process.stdout.write(`${JSON.stringify(summary)}\n`);
process.exitCode = summary.failed.length > 0 ? 1 : 0;

async function report(seed: number, found: Violation): Promise<void> {
  const plan = await shrink(planOf(seed), found);
  const { violation = found, story } = await simulate(plan, values.trace ? print : undefined);
  print(`Seed ${seed} violates "${violation.invariant}": ${violation.text}`);
  print(`  ${JSON.stringify(plan.setup)}`);
  for (const [index, line] of story.entries()) print(`  ${index + 1}. ${line}`);
}

function print(line: string): void {
  process.stderr.write(`${line}\n`);
}
