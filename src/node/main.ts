#!/usr/bin/env -S node --max-semi-space-size=4 --v8-pool-size=1
/**
 * @module The entry point of `thsm-node`. A node allocates much and keeps little. With V8's default young generation of
 * 16 MiB it occupies 20 MB more and signs no faster; with 2 MiB it reads a thousand keys a tenth slower. More V8 helper
 * threads would each keep memory of their own, and gain nothing.
 */
import { concealProcess } from "../base/process/conceal.js";
import { resetSemiSpaceFlag } from "../base/process/heap.js";
import { keepLastFailure } from "../base/process/last-failure.js";
import { runToEnd } from "../base/process/unfinished.js";

resetSemiSpaceFlag();
concealProcess();
keepLastFailure("thsm-node");
await runToEnd("thsm-node", () => import("./command.js"));
