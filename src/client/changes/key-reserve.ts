/** @module Keeps new keys and refreshes out of the reserve of THSM_KEY. A client may not ask NATS, so it asks the nodes. */
import { HsmError } from "../../errors.js";
import { reserveFault } from "../../streams/faults.js";
import { reportsOf } from "../../streams/heartbeats.js";
import { statusProbeSubject } from "../../streams/subjects.js";
import type { Bus } from "../bus.js";
import { clusterFaultsOf } from "../status/streams.js";
import { awaitHeartbeats } from "./waiting.js";

const answerMs = 1000;

/** Returns the refusal, if most of the reporting nodes agree on it. @throws HsmError `ERR_ABORTED` */
export async function reserveRefusal(
  { connection, health }: Pick<Bus, "connection" | "health">,
  signal: AbortSignal,
): Promise<HsmError | undefined> {
  // A node's report precedes its heartbeat, which a client that has just connected has yet to hear.
  const isHeard = (): boolean =>
    2 * health.seen().filter(({ clockMs }) => clockMs !== undefined).length > health.seen().length;
  if (!isHeard()) connection.publish(statusProbeSubject);
  await awaitHeartbeats(isHeard, answerMs, signal);
  const faults = clusterFaultsOf([], [...reportsOf(connection).values()]);
  const isReached = faults.some(({ code }) => code === reserveFault.code);
  return isReached ? new HsmError("ERR_STREAM_FULL", reserveFault.text) : undefined;
}
