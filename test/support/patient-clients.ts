/** @module For tests that count requests. On a busy machine, a client would otherwise send a second request past a slow node. */
import { NodeHealth } from "../../src/client/signing/node-health.js";
import type { Replacements } from "./replace.js";

const hourMs = 3_600_000;

/** Applies to the clients in this process, until the test ends. */
export function waitForSlowNodes(
  replace: Replacements,
  timeoutMs: () => number = () => hourMs,
): void {
  replace.getter(NodeHealth.prototype, "responseTimeoutMs", timeoutMs);
  replace.value(NodeHealth.prototype, "responseTimeoutWithin", timeoutMs);
}
