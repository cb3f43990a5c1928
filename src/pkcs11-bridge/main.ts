#!/usr/bin/env -S node --max-semi-space-size=8
/** @module The entry point of `thsm-pkcs11d`. The daemon has about 16 MB of live data while it signs. */
import { concealProcess } from "../base/process/conceal.js";
import { resetSemiSpaceFlag } from "../base/process/heap.js";
import { keepLastFailure } from "../base/process/last-failure.js";
import { runToEnd } from "../base/process/unfinished.js";

resetSemiSpaceFlag();
concealProcess();
keepLastFailure("thsm-pkcs11d", "/etc/thsm/pkcs11d.toml");
await runToEnd("thsm-pkcs11d", () => import("./command.js"));
