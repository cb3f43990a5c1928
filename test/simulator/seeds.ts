/** @module The command line of the simulator. `main.ts` describes it. */
import { hash as digestOf } from "node:crypto";
import { parseArgs } from "node:util";
import { Dice } from "./dice.js";
import { injected, series } from "./directed.js";
import { drawSeed } from "./families.js";
import { planOf, type Plan } from "./plan.js";
import { installPlatform } from "./platform.js";
import { scenarios } from "./scenarios.js";
import { shrink, simulate, type Outcome } from "./simulate.js";
import type { Violation } from "./world.js";

export interface Summary {
  seeds: number;
  readonly failed: (Violation & { readonly run: string })[];
  /** State → how many runs reached it. */
  readonly reached: Record<string, number>;
  /** Purpose → how many joint dealings all their receivers have confirmed. */
  readonly settled: Record<string, number>;
  /** Equal for equal runs. */
  digest: string;
}

const { values, positionals } = parseArgs({
  options: {
    also: { type: "string" },
    directed: { type: "string" },
    scenarios: { type: "string" },
    mutate: { type: "string" },
    explore: { type: "boolean" },
    seconds: { type: "string" },
    sample: { type: "boolean" },
    trace: { type: "boolean" },
    "no-shrink": { type: "boolean" },
    "keep-going": { type: "boolean" },
  },
  allowPositionals: true,
});
const [first = values.scenarios === undefined ? NaN : 0, count = 1] = positionals.map(Number);
const also = values.also?.split(",").map(Number) ?? [];
const seconds = Number(values.seconds ?? Infinity);
const summary: Summary = { seeds: 0, failed: [], reached: {}, settled: {}, digest: "" };

export async function main(): Promise<void> {
  if (![first, count, ...also].every((one) => Number.isSafeInteger(one)) || Number.isNaN(seconds)) {
    print(
      "usage: main.js (FIRST [COUNT] [--also SEED,… | --directed TEXT [--sample] | --explore [--seconds S]] | --scenarios TEXT) [--mutate NAME] [--trace] [--no-shrink] [--keep-going]",
    );
    process.exit(2);
  }

  installPlatform();
  // Refusals are exceptions, and their stacks would take much of the time.
  if (values.trace !== true) Error.stackTraceLimit = 0;
  if (values.scenarios !== undefined) {
    for (const [name, plan] of Object.entries(scenarios)) {
      if (name.includes(values.scenarios) && mayContinue()) await run(name, plan);
    }
  } else if (values.explore === true) {
    const dice = new Dice(first);
    while (summary.seeds < count && mayContinue()) {
      const seed = drawSeed(dice);
      // A crash or a hang leaves no summary.
      print(`Seed ${seed}`);
      await run(`Seed ${seed}`, planOf(seed));
    }
  } else if (values.directed === undefined) {
    for (const seed of [...Array.from({ length: count }, (_, i) => first + i), ...also]) {
      if (mayContinue()) await run(`Seed ${seed}`, planOf(seed));
    }
  } else await runDirected(values.directed);
  process.stdout.write(`${JSON.stringify(summary)}\n`);
  process.exitCode = summary.failed.length > 0 ? 1 : 0;
}

function mayContinue(): boolean {
  // The other clocks are simulated.
  if (summary.seeds > 0 && process.uptime() >= seconds) return false;
  return summary.failed.length === 0 || values["keep-going"] === true;
}

async function runDirected(text: string): Promise<void> {
  for (const [index, [name, planAt]] of [...series()].entries()) {
    if (!name.includes(text)) continue;
    const start = values.sample === true ? first + ((7 * index) % count) : first;
    for (let point = start; point < first + count && mayContinue(); point++) {
      const { reached } = await run(`${name} ${point}`, planAt(point));
      if (values.sample === true || !reached.has(injected)) break;
    }
  }
}

async function run(name: string, plan: Plan): Promise<Outcome> {
  const outcome = await simulate(plan);
  const { violation, reached, settled, digest } = outcome;
  summary.seeds++;
  summary.digest = digestOf("sha256", summary.digest + digest, "hex");
  for (const state of reached) summary.reached[state] = (summary.reached[state] ?? 0) + 1;
  for (const purpose of settled) summary.settled[purpose] = (summary.settled[purpose] ?? 0) + 1;
  if (violation !== undefined) await report(name, plan, violation);
  return outcome;
}

async function report(name: string, failed: Plan, found: Violation): Promise<void> {
  summary.failed.push({ run: name, ...found });
  if (values.mutate !== undefined && values.trace !== true) return;
  const plan = values["no-shrink"] === true ? failed : await shrink(failed, found);
  const { violation = found, story } = await simulate(plan, values.trace ? print : undefined);
  print(`${name} violates "${violation.invariant}": ${violation.text}`);
  print(`  ${JSON.stringify(plan.setup)}`);
  for (const [index, line] of story.entries()) print(`  ${index + 1}. ${line}`);
}

function print(line: string): void {
  process.stderr.write(`${line}\n`);
}
