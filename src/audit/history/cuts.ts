/** @module Plans which exported entries a rotation may purge. THSM_KEY is never purged. */
import { jetstreamManager, type JetStreamManager } from "@nats-io/jetstream";
import type { NatsConnection } from "nats";
import { HsmError, reasonOf } from "../../errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { nodeConsumer } from "../../streams/layout/settings.js";
import { Witnesses } from "../../streams/topics/witnesses.js";
import { Ledger } from "../../evidence/ledger.js";
import type { HistorySource } from "./sources.js";
import type { KeptStream } from "../../streams/wire/subjects.js";
import { rotatedStreams, type RotatedStream } from "../../streams/layout/eviction.js";

export interface KeepOptions {
  /** Entries within this time of the newest exported entry are kept. */
  readonly keepMs: number;
  /** This many of the newest exported entries are kept, regardless of age. */
  readonly keepMessages: number;
  /** Nodes that are lost, or cannot sign checkpoints. Requests may be purged although these nodes have not read them. */
  readonly without?: readonly string[];
}

/** The entries to purge from a stream: up to `upTo`, or none if it is 0. */
export interface Cut {
  readonly stream: RotatedStream;
  readonly upTo: number;
  /** The last entry that the export has. */
  readonly exported: number;
  /** The limit that prevents purging more. */
  readonly heldBy: string;
}

/**
 * Plans the purge. It keeps entries that are not exported, requests that a node has not read, and reports
 * against a node that is not cleared. `connection` must be the provisioner's.
 * @throws HsmError `ERR_BROKER`
 */
export async function planCuts(
  exported: HistorySource,
  cluster: Cluster,
  connection: NatsConnection,
  options: KeepOptions,
): Promise<Cut[]> {
  const manager = await jetstreamManager(connection, { checkAPI: false, timeout: 5000 });
  const ends: { stream: RotatedStream; old: number; last: number }[] = [];
  let newestMs = 0;
  for (const stream of rotatedStreams)
    newestMs = Math.max(newestMs, await newestOf(exported, stream));
  for (const stream of rotatedStreams) {
    const { last } = (await exported.bounds())[stream];
    ends.push({ stream, last, old: await oldUntil(exported, stream, newestMs - options.keepMs) });
  }
  const cuts: Cut[] = [];
  for (const { stream, old, last } of ends) {
    const limits: [upTo: number, heldBy: string][] = [
      [old, "the retention period"],
      [last - options.keepMessages, `the minimum of ${options.keepMessages} entries`],
    ];
    if (stream === "THSM_REQ") {
      // With agents, nodes have no consumers of their own.
      const signed = cluster.roster && (await checkpointsOf(exported, cluster));
      for (const { name } of cluster.parties) {
        if (options.without?.includes(name) === true) continue;
        const read = signed ? (signed.of(name)?.size ?? 0) : await ackedBy(manager, name);
        const why = signed
          ? `has signed no later checkpoint; if it cannot sign any, add --without ${name}`
          : "has not read any further";
        limits.push([read, `node ${name}, which ${why}`]);
      }
    }
    if (stream === "THSM_AUDIT") {
      const ledger = await ledgerOf(exported, cluster);
      // Reports against retired nodes do not matter, because clients never ask those nodes.
      for (const { name } of cluster.parties) {
        for (const { seq } of ledger.of(name)) {
          limits.push([
            seq - 1,
            `node ${name}, which was reported for misbehaviour and has not been cleared`,
          ]);
        }
      }
    }
    const [least] = limits.toSorted(([one], [other]) => one - other);
    const [upTo = 0, heldBy = ""] = least ?? [];
    cuts.push({ stream, upTo: Math.max(0, upTo), exported: last, heldBy });
  }
  return cuts;
}

async function newestOf(source: HistorySource, stream: KeptStream): Promise<number> {
  const { last } = (await source.bounds())[stream];
  let newestMs = 0;
  for await (const entry of source.entries(stream, last)) {
    if ("message" in entry) newestMs = Date.parse(entry.message.time) || 0;
  }
  return newestMs;
}

/** The last entry before the first one that is newer than `ms`. */
async function oldUntil(source: HistorySource, stream: KeptStream, ms: number): Promise<number> {
  let until = 0;
  for await (const entry of source.entries(stream)) {
    const at = "message" in entry ? Date.parse(entry.message.time) : 0;
    if (!(at <= ms)) return until;
    until = entry.seq;
  }
  return until;
}

async function ackedBy(manager: JetStreamManager, node: string): Promise<number> {
  try {
    const info = await manager.consumers.info("THSM_REQ", nodeConsumer(node));
    return info.ack_floor.stream_seq;
  } catch (cause) {
    const text = `cannot determine how far node ${node} has read THSM_REQ: ${reasonOf(cause)}`;
    throw new HsmError("ERR_BROKER", text, { cause });
  }
}

async function checkpointsOf(source: HistorySource, cluster: Cluster): Promise<Witnesses> {
  const witnesses = new Witnesses(cluster);
  for await (const entry of source.entries("THSM_AUDIT"))
    if ("message" in entry) witnesses.add(entry.message);
  return witnesses;
}

/** Clients read these reports from the stream, so open ones must not be purged. */
async function ledgerOf(source: HistorySource, cluster: Cluster): Promise<Ledger> {
  const ledger = new Ledger(cluster);
  for await (const entry of source.entries("THSM_AUDIT")) {
    if (!("message" in entry)) continue;
    try {
      ledger.apply(entry.message, true);
    } catch (error) {
      if (!(error instanceof HsmError)) throw error;
    }
  }
  return ledger;
}
