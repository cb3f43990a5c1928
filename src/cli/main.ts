#!/usr/bin/env -S node --max-semi-space-size=2
/**
 * @module The entry point of `thsm`. An audit allocates much and keeps little, so V8's default young generation would only
 * occupy memory.
 */
import { concealProcess } from "../base/process/conceal.js";
import { resetSemiSpaceFlag } from "../base/process/heap.js";
import { runToEnd } from "../base/process/unfinished.js";

resetSemiSpaceFlag();
// Source maps must be enabled before the rest is loaded. They cost 30 ms, so only --debug enables them.
if (process.argv.includes("--debug")) process.setSourceMapsEnabled(true);
concealProcess();
await runToEnd("thsm", async () => await (await import("./commands.js")).runCommand());
