#!/usr/bin/env -S node --heap-growing-percent=50 --max-semi-space-size=2 --initial-old-space-size=8
/**
 * The entry point of `thsm`.
 *
 * The V8 flags above suit an audit, which retains little and allocates much. By default, V8 lets the heap grow
 * to four times the live data, the young generation to 32 MB, and a new thread's heap to half its limit. With
 * the flags, an audit on two threads uses 50 MB less and is no slower. On one thread it uses an eighth more CPU
 * time.
 *
 * @module
 */
import { concealProcess } from "../base/process/conceal.js";
import { runToEnd } from "../base/process/unfinished.js";

// Source maps must be enabled before the rest is loaded. They cost 30 ms, so only --debug enables them.
if (process.argv.includes("--debug")) process.setSourceMapsEnabled(true);
concealProcess();
await runToEnd("thsm", async () => await (await import("./commands.js")).runCommand());
