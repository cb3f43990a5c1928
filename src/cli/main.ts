#!/usr/bin/env -S node --heap-growing-percent=50 --max-semi-space-size=2 --initial-old-space-size=8
/**
 * @module The command `thsm`, as it is started.
 *
 * An audit keeps little and makes much garbage: V8 by itself lets four times of what is kept gather before it
 * collects, 32 MB of what is new, and a new thread's heap grow to half its limit. With less of all three an audit
 * on two threads occupies 50 MB less and is no slower; on one it takes an eighth more of the processor.
 */
import { concealProcess } from "../process/conceal.js";
import { runToEnd } from "../process/unfinished.js";

// Before the rest is loaded, or stacks name lines of the bundle instead of ours. It takes 30 ms: not always.
if (process.argv.includes("--debug")) process.setSourceMapsEnabled(true);
concealProcess();
await runToEnd("thsm", () => import("./commands.js"));
