/** @module Listens to the nodes' heartbeats for `thsm status`. */
import type { Heartbeat } from "../../streams/wire/beats.js";
import { listenForHeartbeats } from "../../streams/channels/heartbeats.js";
import { statusProbeSubject } from "../../streams/wire/subjects.js";
import type { NodeStatus } from "./types.js";
import { atMost } from "../../client/deadline.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import { pauseInBackground } from "../../base/util/waiting.js";
import type { Viewer } from "./viewer.js";

/** Nodes send a heartbeat every second. */
const listenMs = 2500;
const togetherMs = 500;
/** How long to wait for a duplicate of a node, after all nodes have answered a status probe. */
const copyMs = 100;
/** Every process sends a heartbeat within this time, even if it does not answer the probe. */
const everybodyMs = 1100;

interface Heard {
  /** The first and the last heartbeat of the node's latest boot. */
  readonly first: Heartbeat;
  readonly body: Heartbeat;
  /** How far the node's clock is ahead. A delay only lowers this value, so the highest one counts. */
  readonly clockMs: number;
  /**
   * All boots that were heard. `isTwice`: an earlier boot was heard after a later one, which a restart cannot
   * cause.
   */
  readonly boots: ReadonlySet<string>;
  readonly isTwice: boolean;
  /** Sent in an extra heartbeat, in addition to the regular ones or instead of them. */
  readonly lacks: Heartbeat["lacks"];
}

interface Beats {
  readonly heard: Map<string, Heard>;
  /** Resolves when each node has sent two heartbeats. Waits the full time if one has not, or has two boots. */
  readonly settled: Promise<void>;
}

export function listen(
  { cluster, connection, role }: Pick<Viewer, "cluster" | "connection" | "role">,
  isQuick: boolean,
): Beats {
  const mayProbe = role !== "auditor";
  const heard = new Map<string, Heard>();
  const isSettled = ({ name }: { readonly name: string }): boolean => {
    const { first, body, boots } = heard.get(name) ?? {};
    // An extra heartbeat with `lacks` accompanies the regular one, and must not count as the second.
    const apartMs = Date.parse(body?.time ?? "") - Date.parse(first?.time ?? "");
    return boots?.size === 1 && apartMs > togetherMs;
  };
  const beganMs = performance.now();
  const all = new Promise<void>((resolve) => {
    const end = async (): Promise<void> => {
      const restMs = isQuick && mayProbe ? copyMs : everybodyMs - (performance.now() - beganMs);
      await pauseInBackground(Math.max(0, restMs));
      if (cluster.parties.every(isSettled)) resolve();
    };
    listenForHeartbeats(cluster, connection, (body) => {
      heard.set(body.node, hear(body, heard.get(body.node)));
      if (cluster.parties.every(isSettled)) void end();
    });
  });
  if (mayProbe) connection.publish(statusProbeSubject);
  return { heard, settled: atMost(listenMs, [all]) };
}

function hear(body: Heartbeat, before: Heard | undefined): Heard {
  const { first = body, boots = new Set<string>(), isTwice = false } = before ?? {};
  const isSameBoot = first.boot === body.boot;
  // The node has repeated an earlier heartbeat in response to a status probe.
  if (before !== undefined && isSameBoot && body.beat < before.body.beat) {
    return body.beat < first.beat ? { ...before, first: body } : before;
  }
  // A replayed beat of an earlier boot is older than all beats of the current boot. Compare with the first of them:
  // two processes that beat at the same moment can be heard in either order.
  const isNew = before === undefined || body.time > before.first.time;
  const clockMs = Date.parse(body.time) - Date.now();
  return {
    first: isSameBoot ? first : body,
    body,
    clockMs: before !== undefined && isSameBoot ? Math.max(before.clockMs, clockMs) : clockMs,
    boots: new Set([...boots, body.boot]),
    isTwice: isTwice || (!isSameBoot && isNew && boots.has(body.boot)),
    lacks: body.lacks ?? before?.lacks,
  };
}

export function statusFromHeartbeats({
  first,
  body,
  clockMs,
  isTwice,
  lacks,
}: Heard): Partial<NodeStatus> {
  const { boot, beat, queued, activeKeys, software, signed, halted } = body;
  const rate = sharesPerSecond(first, body);
  return {
    boot,
    beat,
    queued,
    activeKeys,
    clockMs,
    ...(isTwice ? { isTwice } : {}),
    ...omitUndefined({ software, signed, sharesPerSecond: rate, halted, lacks }),
  };
}

/** By the node's own clock. Undefined if there is only one heartbeat, or the node reports no count. */
export function sharesPerSecond(
  { signed: before, time: from }: Heartbeat,
  { signed, time }: Heartbeat,
): number | undefined {
  const ms = Date.parse(time) - Date.parse(from);
  if (before === undefined || signed === undefined || ms <= 0) return undefined;
  return Math.round((1000 * (signed - before)) / ms);
}
