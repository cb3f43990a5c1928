/** @module Reads a node's history of THSM_KEY from its files, without NATS. It changes nothing, so the node may be running. */
import { join } from "node:path";
import { wrapError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { isMissing } from "../../identity/secret-file.js";
import { keyLogName, lastBefore, readKeyLog } from "./key-log.js";
import { nodeSnapshotFile } from "./snapshot-file.js";
import { isOfThisRelease, type Snapshot } from "./snapshots.js";
import type { StoredMessage } from "../wire/envelope.js";

/** The part of a node's snapshot that commands read. */
export interface NodeState<Keys> {
  readonly directory: { readonly keys: Keys; readonly last: StoredMessage | undefined };
  /** The key log's length, up to which it holds the snapshot's events. */
  readonly logBytes: number;
}

interface HistoryTarget<Keys> {
  /** Returns false to refuse the state. */
  restore(keys: Keys): boolean;
  apply(message: StoredMessage): void;
}

/**
 * Passes on the newest history in the key log. The node's snapshot replaces its beginning, if the log continues that snapshot.
 * @throws HsmError `ERR_JOURNAL`
 */
export async function replayKeyLog<Keys>(
  dataDir: string,
  node: string,
  cluster: Cluster,
  target: HistoryTarget<Keys>,
): Promise<void> {
  const path = join(dataDir, keyLogName);
  const file = nodeSnapshotFile<Snapshot<NodeState<Keys>>>(dataDir, cluster, node);
  const snapshot = (await file.read())?.content;
  try {
    if (snapshot && isOfThisRelease(snapshot) && (await endsWith(path, snapshot.state))) {
      const { seq, state } = snapshot;
      const later = await newestHistory(path, state.logBytes);
      const isContinued = (later[0]?.seq ?? Infinity) > seq;
      if (isContinued && target.restore(state.directory.keys))
        return await replay(path, state.logBytes, later, target);
    }
    await replay(path, 0, await newestHistory(path, 0), target);
  } catch (cause) {
    // Releases up to 0.2.0 keep no key log.
    if (!isMissing(cause)) throw wrapError("ERR_JOURNAL", `cannot read ${path}`, cause);
  }
}

/** Whether the log had just received the snapshot's last event when the snapshot was taken. */
async function endsWith(path: string, state: NodeState<unknown>): Promise<boolean> {
  const [logged, { last }] = [await lastBefore(path, state.logBytes), state.directory];
  return logged !== undefined && logged.seq === last?.seq && logged.hash === last.hash;
}

interface Place {
  /** Counts the readable lines from the start of the reading. */
  readonly line: number;
  readonly seq: number;
}

/** The log may be larger than the memory, so a first pass finds the lines that no later line replaces. */
async function newestHistory(path: string, start: number): Promise<Place[]> {
  const history: Place[] = [];
  let line = 0;
  for await (const message of readKeyLog(path, start)) {
    if (message === undefined) continue;
    while ((history.at(-1)?.seq ?? -1) >= message.seq) history.pop();
    history.push({ line: line++, seq: message.seq });
  }
  return history;
}

async function replay(
  path: string,
  start: number,
  history: readonly Place[],
  target: Pick<HistoryTarget<unknown>, "apply">,
): Promise<void> {
  let [line, next] = [0, 0];
  for await (const message of readKeyLog(path, start)) {
    if (message === undefined || history[next]?.line !== line++) continue;
    next++;
    target.apply(message);
  }
}
