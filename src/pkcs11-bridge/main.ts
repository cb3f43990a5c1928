#!/usr/bin/env -S node --max-semi-space-size=8
/** @module The entry point of `thsm-pkcs11d`. The daemon has about 16 MB of live data while it signs. */
import { concealProcess } from "../conceal.js";
import { resetSemiSpaceFlag } from "../heap.js";

resetSemiSpaceFlag();
concealProcess();
await import("./command.js");
