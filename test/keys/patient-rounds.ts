/** @module A node that waits for its peers as long as the request lives, however slow the machine is: `--import` it. */
import { Rounds } from "../../src/node/signing/rounds.js";

Rounds.prototype.waitMs = (_, leftMs): number => leftMs;
