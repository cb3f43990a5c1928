/** @module Holds back an operation until the nodes have announced that they support it. */
import { setTimeout as delay } from "node:timers/promises";
import { HsmError } from "../errors.js";
import type { NodeCapability } from "../streams/wire/capabilities.js";
import { awaitHeartbeats } from "./changes/waiting.js";
import type { NodeHealth } from "./signing/node-health.js";

/** Nodes of release 0.4.0 announce their capabilities only every five seconds. */
const longestWaitMs = 15_000;
const pollMs = 100;

export interface Need {
  readonly capability: NodeCapability;
  /** The subject of the error message. */
  readonly what: string;
}

/**
 * Waits until `count` of the nodes have announced the capability. Requiring it of all nodes would let a single
 * node block the operation.
 * @throws HsmError `ERR_UNSUPPORTED_MECHANISM`, `ERR_ABORTED`
 */
export async function requireCapability(
  health: Pick<NodeHealth, "haveEnough">,
  need: Need,
  { nodes, count }: { nodes: readonly string[]; count: number },
  { signal, waitMs = longestWaitMs }: { signal?: AbortSignal | undefined; waitMs?: number },
): Promise<void> {
  const untilMs = Date.now() + waitMs;
  while (!health.haveEnough(need.capability, nodes, count)) {
    if (signal?.aborted === true) throw new HsmError("ERR_ABORTED", "the call was cancelled");
    if (Date.now() >= untilMs) throw unmetNeed(need, count);
    await delay(pollMs);
  }
}

/**
 * Waits until each of the nodes has announced the capability. A silent node does not count, because it may return with
 * an earlier release.
 * @throws HsmError `ERR_UNSUPPORTED_MECHANISM`; as `awaitHeartbeats`
 */
export async function requireOfEach(
  health: Pick<NodeHealth, "has">,
  { capability, what }: Need,
  nodes: readonly string[],
  signal: AbortSignal,
  waitMs: number = longestWaitMs,
): Promise<void> {
  const lacking = (): string[] => nodes.filter((node) => !health.has(capability, node));
  await awaitHeartbeats(() => lacking().length === 0, waitMs, signal);
  if (lacking().length === 0) return;
  const text = `${what} needs nodes of this version, so nothing was changed: start or upgrade ${lacking().join(", ")}`;
  throw new HsmError("ERR_UNSUPPORTED_MECHANISM", text);
}

function unmetNeed({ what }: Need, count: number): HsmError {
  return new HsmError(
    "ERR_UNSUPPORTED_MECHANISM",
    `${what} needs ${count} nodes that enforce it, and fewer have confirmed that they do: check thsm status, and start or upgrade all nodes`,
  );
}
