/** @module Holds back what nodes of earlier releases would take for a malformed message. */
import { setTimeout as delay } from "node:timers/promises";
import { HsmError } from "../errors.js";
import type { Skill } from "../streams/beats.js";
import type { NodeHealth } from "./signing/node-health.js";

/** Nodes announce their skills every five seconds. */
const longestWaitMs = 15_000;
const againMs = 100;

/**
 * Waits until every running node has announced the skill. `what` is the subject of the error message.
 * @throws HsmError `ERR_UNSUPPORTED_MECHANISM`, `ERR_ABORTED`
 */
export async function requireSkill(
  health: Pick<NodeHealth, "haveAll">,
  skill: Skill,
  what: string,
  { signal, deadlineMs = Infinity }: { signal?: AbortSignal | undefined; deadlineMs?: number },
): Promise<void> {
  // Ends before the caller's deadline, whose error would hide this cause.
  const untilMs = Math.min(Date.now() + longestWaitMs, deadlineMs - 2 * againMs);
  while (!health.haveAll(skill)) {
    if (signal?.aborted === true) throw new HsmError("ERR_ABORTED", "the call was cancelled");
    if (Date.now() >= untilMs) {
      throw new HsmError(
        "ERR_UNSUPPORTED_MECHANISM",
        `${what} needs a release after 0.2.0, and not every node has confirmed that it runs one: check thsm status, and upgrade all nodes, clients and auditors`,
      );
    }
    await delay(againMs);
  }
}
