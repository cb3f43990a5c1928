/** @module Follows the keys and the other nodes' heartbeats, to tell whether signing can do without one node. */
import type { NatsConnection } from "nats";
import { unlessRefused } from "../base/errors.js";
import type { Cluster } from "../identity/cluster.js";
import { KeyTracker } from "../keys/key-tracker.js";
import { maxListedKeys } from "../streams/wire/beats.js";
import { listenForHeartbeats, reportsOf } from "../streams/channels/heartbeats.js";
import { StreamReader } from "../streams/access/read.js";
import { formatSubject, streamNames } from "../streams/wire/subjects.js";
import { readFaults, isClusterFault } from "../streams/wire/finding.js";
import { isSpare } from "./budget-plan.js";

/** Nodes send a heartbeat every second. */
const silenceMs = 4000;
const maxAgeMs = 30_000;
/** A flood delays all nodes' publishing until the servers have stored it. That must not free its sender. */
const congestionMs = 30_000;

export interface QuorumWatch {
  readonly node: string;
  readonly nats: NatsConnection;
  /** False until THSM_KEY has been read. Each call starts to read its newer events. */
  readonly isSpare: () => boolean;
  readonly close: () => void;
}

export function watchQuorum(cluster: Cluster, nats: NatsConnection, node: string): QuorumWatch {
  const others = cluster.nodes.filter(({ name }) => name !== node);
  const signers = new Map(others.map(({ name }) => [name, watchSigner(cluster, nats, name)]));
  const [reader, keys] = [new StreamReader(nats), new KeyTracker(cluster, { shrinksErased: true })];
  let [applied, isKnown] = [0, false];
  let reading: Promise<unknown> | undefined;
  const read = async (): Promise<void> => {
    const { last = 0 } = (await reader.state(streamNames.keys)) ?? {};
    for await (const entry of reader.replay(streamNames.keys, applied + 1, last)) {
      if ("message" in entry) unlessRefused(() => keys.apply(entry.message));
      applied = entry.seq;
    }
    isKnown = true;
  };
  return {
    node,
    nats,
    isSpare: () => {
      reading ??= Promise.allSettled([read()]).then(() => (reading = undefined));
      const active = keys.table.outlines().filter(({ state }) => state === "active");
      return (
        isKnown && isSpare(node, active, (name, key) => signers.get(name)?.canSign(key) === true)
      );
    },
    close: () => signers.forEach((one) => one.close()),
  };
}

export function watchSigner(
  cluster: Cluster,
  nats: Pick<NatsConnection, "subscribe">,
  node: string,
): { canSign: (keyId: string) => boolean; close: () => void } {
  // One subject each, because the suspect may be flooding its own.
  const subject = formatSubject({ kind: "beat", node });
  const source = { subscribe: (_all: string, options = {}) => nats.subscribe(subject, options) };
  let [newest, aliveUntilMs, stuckFromMs, stuckUntilMs] = ["", 0, 0, 0];
  const subscription = listenForHeartbeats(cluster, source, ({ halted, lacks, time }) => {
    // A replayed heartbeat must not make a dead node count. A wrong clock only prevents a suspension.
    if (time < newest || Math.abs(Date.now() - Date.parse(time)) > maxAgeMs) return;
    const nowMs = performance.now();
    if ((halted ?? lacks) !== undefined) {
      if (halted !== undefined || lacks !== "streams") stuckFromMs = nowMs;
      else if (nowMs >= stuckUntilMs) stuckFromMs = nowMs + congestionMs;
      stuckUntilMs = nowMs + silenceMs;
    } else if (time > newest) aliveUntilMs = nowMs + silenceMs;
    newest = time;
  });
  const canSign = (keyId: string): boolean => {
    const report = reportsOf(source).get(node);
    // Nothing is known of its shares.
    if (report === undefined) return false;
    // The suspect would share a fault of the cluster, and the heartbeat shows one of publishing.
    const isSound = readFaults(report).every(
      (one) => one.stops === "nothing" || isClusterFault(one) || one.code === "cannot-publish",
    );
    const nowMs = performance.now();
    const isStuck = stuckFromMs <= nowMs && nowMs < stuckUntilMs;
    const { unusable } = report;
    const mayLack = unusable.some(({ key }) => key === keyId) || unusable.length >= maxListedKeys;
    return nowMs < aliveUntilMs && !isStuck && isSound && !mayLack;
  };
  return { canSign, close: () => subscription.unsubscribe() };
}
