/** @module Checks for room in THSM_KEY, and keeps new keys and refreshes out of its reserve. */
import { HsmError } from "../../errors.js";
import { enlargeKeys, reserveFault } from "../../streams/faults.js";
import { reportsOf } from "../../streams/heartbeats.js";
import { bytesPerShare, reserve } from "../../streams/settings.js";
import { statusProbeSubject, streamNames } from "../../streams/subjects.js";
import type { Bus } from "../bus.js";
import { clusterFaultsOf } from "../status/streams.js";
import { awaitHeartbeats } from "./waiting.js";

const answerMs = 1000;
/** The part that even moves leave free, for destructions and rosters. */
const lastResort = 0.01;

/**
 * Returns the refusal of a change to several keys that would not fit. Only agents permit a client to read the usage.
 * If it is unknown, the change proceeds.
 */
export async function roomRefusal(
  { cluster, reader }: Pick<Bus, "cluster" | "reader">,
  keys: number,
  mayUseReserve: boolean = true,
): Promise<HsmError | undefined> {
  if (keys < 2 || cluster.roster === undefined) return undefined;
  const state = await reader.state(streamNames.keys).catch(() => undefined);
  const { bytes = 0, maxBytes = 0 } = state?.usage ?? {};
  const needed = keys * cluster.parties.length * bytesPerShare;
  const least = (bytes + needed) / (1 - (mayUseReserve ? lastResort : reserve));
  if (maxBytes <= 0 || least <= maxBytes) return undefined;
  const text = `${keys} keys need about ${Math.ceil(needed / 2 ** 20)} MiB of THSM_KEY, which must therefore hold at least ${Math.ceil(least / 2 ** 20)}MiB: ${enlargeKeys}`;
  return new HsmError("ERR_STREAM_FULL", text);
}

/** @throws HsmError the result of `roomRefusal` */
export async function requireRoom(...change: Parameters<typeof roomRefusal>): Promise<void> {
  const refusal = await roomRefusal(...change);
  if (refusal !== undefined) throw refusal;
}

/** Returns the refusal of a new key or a refresh, if most of the reporting nodes agree on it. @throws HsmError `ERR_ABORTED` */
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
