/**
 * @module The deterministic simulator of the key life cycle. `invariants.ts` and `recovery.ts` say what it checks.
 *
 *     node dist/test/simulator/main.js FIRST [COUNT] [--also SEED,… | --directed TEXT [--sample]] [--trace] [--keep-going]
 *
 * It runs COUNT seeds from FIRST on, then those of `--also`, and prints a `Summary` as JSON.
 * With `--directed`, the numbers are the points of the fault in each series of `directed.ts` whose name contains TEXT.
 * `--sample` runs only one of those points in each series.
 * For a seed that violates an invariant, it prints the shrunk steps to stderr and exits with 1.
 * `--trace` adds every event and log line of those steps.
 */
import { register } from "node:module";

// The hook must be in place before any module of the product loads.
register("./memo.js", import.meta.url);
await import("./seeds.js");
