/**
 * @module The deterministic simulator of the key life cycle. `invariants.ts` and `recovery.ts` say what it checks.
 *
 *     node dist/test/simulator/main.js FIRST [COUNT] [--also SEED,… | --directed TEXT [--sample]] [OPTIONS]
 *     node dist/test/simulator/main.js FIRST [COUNT] --explore [--seconds S] [OPTIONS]
 *     node dist/test/simulator/main.js --scenarios TEXT [OPTIONS]
 *
 * It runs COUNT seeds from FIRST on, then those of `--also`, and prints a `Summary` as JSON.
 * With `--explore`, it derives COUNT seeds of all families from the number FIRST. After S seconds, it starts no further run.
 * With `--directed`, the numbers are the points of the fault in each series of `directed.ts` whose name contains TEXT.
 * `--sample` runs only one of those points in each series.
 * `--scenarios` runs those of `scenarios.ts` whose name contains TEXT.
 * For a seed that violates an invariant, it prints the shrunk steps to stderr and exits with 1. An exception counts as a violation.
 * `--trace` adds every event and log line of those steps, and `--keep-going` continues after a violation.
 * `--no-shrink` prints all steps, because shrinking a seed with guards can take minutes.
 * `--mutate NAME` first removes that safety check of `mutations.ts`. It prints steps only with `--trace`.
 */
import { parseArgs } from "node:util";
import { loadSimulator } from "./load.js";
import { mutationNamed } from "./mutations.js";

const { mutate, trace } = parseArgs({
  options: { mutate: { type: "string" } },
  strict: false,
}).values;
const edits = mutate === undefined ? [] : mutationNamed(String(mutate)).edits;
const { main } = await loadSimulator(edits, trace === true);
await main();
