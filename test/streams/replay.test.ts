/** @module Replays from the usual nats-server. `system/nats-releases.test.ts` covers the other releases. */
import { findNatsServer } from "../../src/admin/dev/programs.js";
import { describeReplay } from "./replay-suite.js";

describeReplay(findNatsServer());
