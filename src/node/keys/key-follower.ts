/** @module Feeds THSM_KEY to the node's key log and key directory, starting from the node's snapshot if it can. */
import type { Cluster } from "../../identity/cluster.js";
import type { TrackerState } from "../../keys/key-tracker.js";
import { StreamFollower, type FollowOptions } from "../../streams/access/follow.js";
import type { NodeState } from "../../streams/files/logged-history.js";
import { nodeSnapshotFile } from "../../streams/files/snapshot-file.js";
import { Snapshots, type Projection } from "../../streams/files/snapshots.js";
import { allKeys, streamNames } from "../../streams/wire/subjects.js";
import type { DirectoryState, KeyDirectory } from "./key-directory.js";
import type { KeyLog } from "./key-log.js";

interface KeyFollowerOptions extends Pick<FollowOptions, "connection" | "reader" | "log" | "end"> {
  readonly cluster: Cluster;
  readonly node: string;
  readonly dataDir: string;
  /** Not loaded yet. */
  readonly keyLog: KeyLog;
  readonly directory: KeyDirectory;
  readonly snapshotInterval?: number | undefined;
}

export interface NodeKeyState extends NodeState<TrackerState> {
  readonly directory: DirectoryState;
}

export function followKeys(options: KeyFollowerOptions): StreamFollower {
  const { cluster, node, dataDir, keyLog, directory, reader, log } = options;
  const snapshots = new Snapshots<NodeKeyState>({
    file: nodeSnapshotFile(dataDir, cluster, node),
    projection: nodeProjection(options),
    interval: options.snapshotInterval,
    reader,
    log,
  });
  return new StreamFollower({
    ...options,
    stream: streamNames.keys,
    filter: allKeys,
    snapshots,
    apply: (message) => {
      keyLog.add(cluster, message);
      directory.apply(message);
    },
  });
}

/** What a node's snapshot stores of THSM_KEY. Only a full replay repairs the key log, so a snapshot is valid only as long as the log holds all its events. */
export function nodeProjection({
  cluster,
  keyLog,
  directory,
}: Pick<KeyFollowerOptions, "cluster" | "keyLog" | "directory">): Projection<NodeKeyState> {
  return {
    snapshot() {
      const logBytes = keyLog.durableBytes();
      if (logBytes === undefined) return undefined;
      const state = directory.snapshot();
      return state && { directory: state, logBytes };
    },
    restore: async (state, isEarlier, seq) =>
      (await keyLog.loadAfter(state.logBytes, seq)) &&
      directory.restore(state.directory, isEarlier),
    apply: (message) => directory.applyAgain(message),
    hasTombstone: (subject) => directory.hasTombstone(subject),
    startOver: () => keyLog.load(),
    isIntact: (messages) => keyLog.holds(cluster, messages),
  };
}
