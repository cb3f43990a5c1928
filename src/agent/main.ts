#!/usr/bin/env -S node --max-semi-space-size=2 --v8-pool-size=1
/** @module The entry point of `thsm-agent`. */
import { concealProcess } from "../base/process/conceal.js";
import { resetSemiSpaceFlag } from "../base/process/heap.js";
import { runToEnd } from "../base/process/unfinished.js";

resetSemiSpaceFlag();
concealProcess();
await runToEnd("thsm-agent", () => import("./command.js"));
