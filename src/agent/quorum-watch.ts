/** @module Follows the keys and the other nodes' heartbeats, to tell whether signing can do without one node. */
import type { NatsConnection } from "nats";
import { unlessRefused } from "../errors.js";
import type { Cluster } from "../identity/cluster.js";
import { KeyTracker } from "../keys/key-tracker.js";
import { parseFault } from "../streams/faults.js";
import { listenForHeartbeats, reportsOf } from "../streams/heartbeats.js";
import { StreamReader } from "../streams/read.js";
import { formatSubject, streamNames } from "../streams/subjects.js";
import { isSpare } from "./budget-plan.js";

/** Nodes send a heartbeat every second. */
const silenceMs = 4000;
const maxAgeMs = 30_000;

export interface QuorumWatch {
  readonly node: string;
  readonly nats: NatsConnection;
  /** False until THSM_KEY has been read. Each call starts to read its newer events. */
  readonly isSpare: () => boolean;
  readonly close: () => void;
}

export function watchQuorum(cluster: Cluster, nats: NatsConnection, node: string): QuorumWatch {
  const signers = new Map<string, (keyId: string) => boolean>();
  const others = cluster.nodes.filter(({ name }) => name !== node);
  const subscriptions = others.map(({ name }) => {
    // One subject each, because `node` may be flooding its own.
    const subject = formatSubject({ kind: "beat", node: name });
    const source = { subscribe: (_all: string, options = {}) => nats.subscribe(subject, options) };
    let [newest, aliveUntilMs, stuckUntilMs] = ["", 0, 0];
    signers.set(name, (keyId) => {
      const { missing = [], faults = [] } = reportsOf(source).get(name) ?? {};
      const isSound = faults.every((fault) => parseFault(fault).stops === "nothing");
      const isUp = stuckUntilMs < performance.now() && performance.now() < aliveUntilMs;
      return isUp && isSound && !missing.includes(keyId);
    });
    return listenForHeartbeats(cluster, source, ({ halted, lacks, time }) => {
      // A replayed heartbeat must not make a dead node count. A wrong clock only prevents a suspension.
      if (time < newest || Math.abs(Date.now() - Date.parse(time)) > maxAgeMs) return;
      if ((halted ?? lacks) !== undefined) stuckUntilMs = performance.now() + silenceMs;
      else if (time > newest) aliveUntilMs = performance.now() + silenceMs;
      newest = time;
    });
  });
  const [reader, keys] = [new StreamReader(nats), new KeyTracker(cluster)];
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
      const active = [...keys.all()].filter(({ state }) => state === "active");
      return isKnown && isSpare(node, active, (name, key) => signers.get(name)?.(key) === true);
    },
    close: () => subscriptions.forEach((one) => one.unsubscribe()),
  };
}
