/** @module Which nodes and NATS servers work, and how many more may fail. Pure. */
import { ClientConfig } from "../../client/config.js";
import {
  isBehind,
  isOutOfOrder,
  isUsable,
  leavingNodes,
  marginsOf,
  ownFaults,
  signersOf,
  type KeyMargin,
  type NodeFacts,
} from "../../client/keys/margins.js";
import { addressOf, type Greeting } from "../../streams/connection/greetings.js";
import { keepsUp } from "../../streams/layout/replicas.js";
import { streamNames } from "../../streams/wire/subjects.js";
import { majorityOf } from "../../base/util/threshold.js";
import { locateBackups } from "./backup-copies.js";
import { findStreamFaults } from "./stream-status.js";
import type { NodeReserve, ServerReserve } from "./types.js";
import { oncePerView, type View } from "./view.js";

/** A leader hears from each replica every second. */
const silenceNanos = 5e9;

/** How far ahead a signing request expires. */
export function requestMsOf({ client = new ClientConfig() }: View): number {
  return client.timeoutMs;
}

/** `correctionMs` is added to this host's clock. */
function judgeNodes(view: View, correctionMs: number = 0): NodeFacts[] {
  return view.nodes.map(({ node, alive, halted, lacks, lag, clockMs = 0 }) => {
    const refuses =
      halted !== undefined ||
      (view.blames ?? []).some((one) => one.node === node && one.verdict === "culprit") ||
      isOutOfOrder(view.nodeReports.get(node), clockMs - correctionMs, requestMsOf(view));
    return { node, alive, refuses, isFull: lacks === "room", lag };
  });
}

/** Includes the replaced nodes that still sign. */
export function listWorkingNodes(view: View, correctionMs?: number): string[] {
  const usable = judgeNodes(view, correctionMs).filter(isUsable);
  const leaving = leavingNodes(view.cluster).filter((node) => view.nodeReports.has(node));
  return [...usable.map(({ node }) => node), ...leaving];
}

export function measureMargins(view: View, correctionMs?: number): KeyMargin[] {
  const working = listWorkingNodes(view, correctionMs);
  return marginsOf(view.records, {
    cluster: view.cluster,
    reports: view.nodeReports,
    client: view.role === "client" ? view.name : undefined,
    copies: locateBackups(view).copies,
    isWorking: (node) => working.includes(node),
  });
}

export const listMargins: (view: View) => KeyMargin[] = oncePerView(measureMargins);

/** One entry for each active key, and for each key that the nodes hold and THSM_KEY lacks. Without any, one for a new key. */
export function countSpares(view: View): { needed: number; spare: number }[] {
  if (view.tracker === undefined) return [];
  const working = listWorkingNodes(view);
  const spares = listMargins(view).map((one) => ({
    needed: one.threshold,
    spare: signersOf(one).filter((node) => working.includes(node)).length - one.threshold,
  }));
  const needed = Math.min(
    majorityOf(view.nodes.length),
    ...new Set(spares.map((one) => one.needed)),
  );
  const unrecorded = [...view.nodeReports.values()].flatMap((one) => [...new Set(one.unrecorded)]);
  const shares = Map.groupBy(unrecorded, (keyId) => keyId);
  for (const { keyId, state } of view.records)
    if (state === "active" || state === "destroyed") shares.delete(keyId);
  // A share that a single node has left over is no lost key.
  const lost = [...shares.values()].filter(({ length }) => length >= needed || spares.length === 0);
  const { threshold } = view.cluster.keys;
  if (spares.length + lost.length === 0)
    return [{ needed: threshold, spare: working.length - threshold }];
  return [...spares, ...lost.map(() => ({ needed, spare: -needed }))];
}

export function countNodes(view: View): NodeReserve {
  const nodes = judgeNodes(view);
  const named = (test: (one: NodeFacts) => unknown): string[] =>
    nodes.filter(test).map(({ node }) => node);
  return {
    total: nodes.length,
    present: named(isUsable).length,
    ...countSpares(view).toSorted((a, b) => a.spare - b.spare)[0],
    away: named(({ alive }) => !alive),
    refusing: named(({ alive, refuses }) => alive && refuses),
    full: named(({ isFull }) => isFull),
    behind: named(isBehind),
  };
}

type ServerState = "away" | "stopped" | "behind" | "well";

function judgeServer(name: string, greeting: Greeting | undefined, view: View): ServerState {
  const { greetings, streams } = view;
  let [isOffline, isLagging, isSilent] = [false, false, false];
  for (const { stream, info } of streams) {
    const copy = info?.cluster?.replicas?.find((one) => one.name === name);
    isOffline ||= copy?.offline === true;
    // Only a leader hears from the copies. A server without one reports all of them as silent, including its own.
    if (copy === undefined || copy.current || !info?.cluster?.leader) continue;
    // Signing does not write to THSM_KEY, and a few missing entries may be all that it has.
    isLagging ||= stream === streamNames.keys || !keepsUp(copy);
    isSilent ||= copy.active > silenceNanos;
  }
  if (greeting?.absence !== undefined) return "away";
  // cluster.toml need not list every server. An unlisted one counts as up unless there is a sign that it is down.
  if (greeting === undefined)
    return isSilent || isOffline || greetings.some(({ absence }) => absence) ? "away" : "well";
  if (isSilent || greeting.hasJetStream === false) return "stopped";
  return isLagging ? "behind" : "well";
}

export function countServers(view: View): ServerReserve {
  const { greetings, streams, agents, nodes, nodeReports } = view;
  const names = streams
    .flatMap(({ info }) => [
      info?.cluster?.leader,
      ...(info?.cluster?.replicas ?? []).map(({ name }) => name),
    ])
    .flatMap((name) => name || []);
  // Without a leader the names are unknown, so the servers go by their addresses.
  const known = new Map(
    names.length > 0
      ? names.toSorted().map((name) => [name, greetings.find((one) => one.name === name)])
      : greetings.map((one) => [addressOf(one.server), one]),
  );
  const all = [...known.keys()];
  const damaged = [...agents.keys()]
    .filter((name) => agents.get(name)?.damage !== undefined)
    .toSorted();
  const sound = all.filter((name) => !damaged.includes(name));
  const {
    away = [],
    behind = [],
    stopped = [],
  } = Object.groupBy(sound, (name) => judgeServer(name, known.get(name), view));

  const faults = findStreamFaults(view).filter(({ stops }) => stops === "signing");
  const has = (stream: string, code: string): boolean =>
    faults.some((one) => one.stream === stream && one.code === code);
  const { leaderless = [], missing = [] } = Object.groupBy(streams, ({ stream, state }) =>
    state === "leaderless" && has(stream, "stream-missing") ? "missing" : state,
  );
  const streamsSeen = streams.map(({ stream }) => stream);
  const full = streamsSeen.filter((stream) => has(stream, "stream-full"));
  const misconfigured = streamsSeen.filter((stream) => has(stream, "stream-misconfigured"));

  // A standalone server has no leader to notice that it stores nothing, and still serves what it stored before.
  const isUnheard = nodes.some(
    ({ node, lacks }) =>
      lacks === "streams" &&
      ownFaults(nodeReports.get(node)).every(({ code }) => code !== "permission-denied"),
  );
  const isExplained = [away, stopped, full, missing, misconfigured].flat().length > 0;
  if (isUnheard && all.length === 1 && !isExplained) stopped.push(...all);

  const total = all.length;
  const present = Math.max(0, total - new Set([away, behind, stopped, damaged].flat()).size);
  const needed = majorityOf(total);
  return {
    total,
    present,
    needed,
    spare: present - needed,
    away,
    behind,
    stopped,
    ...(damaged.length > 0 && { damaged }),
    leaderless: leaderless.map(({ stream }) => stream),
    missing: missing.map(({ stream }) => stream),
    full,
    ...(misconfigured.length > 0 && { misconfigured }),
  };
}
