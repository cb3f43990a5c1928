/** @module The backups that THSM_KEY records. A snapshot keeps their list, so that a run unpacks only the keys that have changed. */
import { join } from "node:path";
import type { Cluster } from "../../identity/cluster.js";
import { isFinished } from "../../keys/backups.js";
import { dealingWith, type KeyRecord } from "../../keys/key-record.js";
import { KeyTracker, type TrackerState } from "../../keys/key-tracker.js";
import { silentLogger } from "../../base/log.js";
import type { StreamReader } from "../../streams/access/read.js";
import { SnapshotFile } from "../../streams/files/snapshot-file.js";
import { Snapshots } from "../../streams/files/snapshots.js";

/** The backup of a completed dealing. */
export interface Recorded {
  readonly keyId: string;
  readonly epoch: number;
  readonly hash: string;
  /** The client that has recorded it. */
  readonly client: string;
  /** It is the newest backup of an active key. */
  readonly isCurrent: boolean;
}

export interface RecordedBackups {
  readonly tracker: KeyTracker;
  /** By key, for the keys that have any. */
  readonly backups: ReadonlyMap<string, readonly Recorded[]>;
  /** The keys that have changed since the snapshot. */
  readonly changed: ReadonlySet<string>;
}

/**
 * The snapshot advances only if `use` succeeds, so the next run sees the same keys as changed after a failure.
 * @throws HsmError `ERR_BROKER_UNREACHABLE`, and what `use` throws
 */
export async function withRecordedBackups<T>(
  cluster: Cluster,
  reader: StreamReader,
  directory: string,
  use: (recorded: RecordedBackups) => Promise<T>,
): Promise<T> {
  const tracker = new KeyTracker(cluster, {
    needs: (type) => type !== "ready",
    shrinksErased: true,
  });
  const changed = new Set<string>();
  let backups = new Map<string, Recorded[]>();
  const snapshots = new Snapshots<{ keys: TrackerState; backups: typeof backups }>({
    file: new SnapshotFile(join(directory, ".keys.snapshot"), cluster, "backups"),
    projection: {
      snapshot: () => {
        const keys = tracker.snapshot();
        return keys && { keys, backups };
      },
      restore: (state, isEarlier) => {
        if (!tracker.restore(state.keys, isEarlier)) return false;
        if (!isEarlier) ({ backups } = state);
        else for (const { summary } of tracker.table.keys) changed.add(summary.keyId);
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
    for (const record of tracker.table.select(({ keyId }) => changed.has(keyId))) {
      const recorded = recordedOf(record);
      if (recorded.length > 0) backups.set(record.keyId, recorded);
      else backups.delete(record.keyId);
    }
    const result = await use({ tracker, backups, changed });
    snapshots.saveIfDue();
    return result;
  } finally {
    await snapshots.close();
  }
}

function recordedOf(record: KeyRecord): Recorded[] {
  const finished = record.backups.filter((one) => isFinished(record, one));
  return finished.map(({ hash, dealing }, i) => {
    const { epoch, proposal } = dealingWith(record, dealing) ?? record.dealing;
    const isCurrent = record.state === "active" && i === finished.length - 1;
    return { keyId: record.keyId, epoch, hash, client: proposal.client, isCurrent };
  });
}
