/** @module The keys that THSM_KEY records. With a snapshot, a run unpacks only the keys that have changed. */
import { join } from "node:path";
import type { Cluster } from "../../identity/cluster.js";
import { KeyTracker, type TrackerState } from "../../keys/key-tracker.js";
import { silentLogger } from "../../base/log.js";
import type { StreamReader } from "../../streams/access/read.js";
import { SnapshotFile } from "../../streams/files/snapshot-file.js";
import { Snapshots } from "../../streams/files/snapshots.js";

export interface KeyChanges {
  readonly tracker: KeyTracker;
  /** The keys that have changed since the snapshot. */
  readonly changed: ReadonlySet<string>;
}

/**
 * The snapshot advances only if `use` succeeds, so the next run sees the same keys as changed after a failure.
 * @throws HsmError `ERR_BROKER_UNREACHABLE`, and what `use` throws
 */
export async function withKeyChanges(
  cluster: Cluster,
  reader: StreamReader,
  directory: string,
  use: (changes: KeyChanges) => Promise<void>,
): Promise<void> {
  const tracker = new KeyTracker(cluster, {
    needs: (type) => type !== "ready",
    shrinksErased: true,
  });
  const changed = new Set<string>();
  const snapshots = new Snapshots<TrackerState>({
    file: new SnapshotFile(join(directory, ".keys.snapshot"), cluster, "copies"),
    projection: {
      snapshot: () => tracker.snapshot(),
      restore: (state, isEarlier) => {
        if (!tracker.restore(state, isEarlier)) return false;
        if (isEarlier) for (const { summary } of tracker.table.keys) changed.add(summary.keyId);
        return true;
      },
      apply: (message) => tracker.apply(message),
      hasTombstone: (subject) => tracker.hasTombstone(subject),
    },
    reader,
    log: silentLogger,
  });
  try {
    tracker.table.onChange(({ keyId }) => changed.add(keyId));
    await snapshots.resume();
    await snapshots.catchUp();
    await use({ tracker, changed });
    snapshots.saveIfDue();
  } finally {
    await snapshots.close();
  }
}
