/** @module Reads the state of all keys for `thsm status`, starting from its own snapshot or that of the host's service. */
import type { Cluster } from "../../identity/cluster.js";
import { listCurrentBackups } from "../../keys/current-backups.js";
import { needsResharing } from "../../keys/dealing.js";
import { guardInForce } from "../../keys/guard-record.js";
import type { KeyRecord } from "../../keys/key-record.js";
import { needsRecord } from "../../keys/key-summary.js";
import type { KeyTimes } from "../../keys/key-times.js";
import { KeyTracker, type TrackerState } from "../../keys/key-tracker.js";
import { silentLogger } from "../../base/log.js";
import type { NodeState } from "../../streams/files/logged-history.js";
import type { StreamReader } from "../../streams/access/read.js";
import {
  clientSnapshotFile,
  membersOf,
  nodeSnapshotFile,
  SnapshotFile,
  snapshotPath,
} from "../../streams/files/snapshot-file.js";
import { Snapshots, type Snapshot, type SnapshotsOptions } from "../../streams/files/snapshots.js";
import type { KeyNames } from "../key-names.js";
import type { NamedRecord, View } from "./view.js";
import type { Viewer } from "./viewer.js";

export interface KeysRead {
  readonly tracker: KeyTracker;
  readonly history: KeyTimes;
}

/** Status writes the first form, and a client's snapshot includes it. */
type State = { readonly keys: TrackerState } | NodeState<TrackerState>;

interface OpenKeys {
  /** The members as the tracker knows them. */
  readonly cluster: Cluster;
  readonly tracker: KeyTracker;
  readonly snapshots: Snapshots<State>;
}

/** The last reading, by the path of its snapshot. Readings of one path take turns. */
let kept: Map<string | undefined, Promise<OpenKeys | undefined>> | undefined;

/** For the monitor: from now on, `readKeys` continues from the state that it has last returned, instead of loading a snapshot. */
export function keepKeyState(isKept: boolean = true): void {
  kept = isKept ? new Map() : undefined;
}

/** `stateDirectory` is a client's, and `dataDir` a node's. @throws HsmError `ERR_BROKER_UNREACHABLE` */
export async function readKeys(
  { cluster, name }: Pick<Viewer, "cluster" | "name">,
  reader: StreamReader,
  stateDirectory: string | undefined,
  dataDir?: string,
): Promise<KeysRead> {
  const path = await snapshotPath(`status.${name}`, cluster, stateDirectory);
  const read = async (last: OpenKeys | undefined): Promise<OpenKeys> => {
    if (last !== undefined && missingRosters(cluster, last.cluster) !== undefined) {
      const isContinued = await advance(last, (one) => one.reopen(reader));
      const missing = missingRosters(cluster, last.cluster);
      if (isContinued && missing !== undefined) {
        for (const roster of missing) cluster.adopt(roster);
        return last;
      }
    }
    const file =
      path === undefined ? undefined : new SnapshotFile<Snapshot<State>>(path, cluster, "status");
    const borrowed =
      dataDir === undefined
        ? await clientSnapshotFile<Snapshot<State>>(name, cluster, stateDirectory)
        : nodeSnapshotFile<Snapshot<State>>(dataDir, cluster, name);
    const keys = openKeys(cluster, { file, borrowed, reader });
    await advance(keys, (one) => one.resume().then(() => true));
    return keys;
  };
  const last = kept?.get(path) ?? Promise.resolve(undefined);
  const reading = last.then(read);
  kept?.set(
    path,
    reading.catch(() => last),
  );
  const { tracker } = await reading;
  return { tracker, history: tracker.times };
}

/** The approved rosters that lead from the members of `cluster` to those of `later`. Undefined if none do. */
function missingRosters(cluster: Cluster, later: Cluster): Cluster["rosters"] | undefined {
  if (membersOf(cluster) === membersOf(later)) return [];
  const at = later.rosters.findIndex(({ hash }) => hash === cluster.roster?.hash);
  const missing = later.rosters.slice(at + 1);
  return at < 0 || missing.some(({ change }) => change?.byHand === true) ? undefined : missing;
}

function openKeys(
  cluster: Cluster,
  sources: Pick<SnapshotsOptions<State>, "file" | "borrowed" | "reader">,
): OpenKeys {
  // Skip `ready` events. They matter only to the dealer, and make up two in five of a key's events.
  const tracker = new KeyTracker(cluster, {
    needs: (type) => type !== "ready",
    shrinksErased: true,
  });
  const snapshots = new Snapshots<State>({
    ...sources,
    projection: {
      snapshot: () => {
        const keys = tracker.snapshot();
        return keys && { keys };
      },
      restore: (state, isEarlier) =>
        tracker.restore("keys" in state ? state.keys : state.directory.keys, isEarlier),
      apply: (message) => tracker.apply(message),
      hasTombstone: (subject) => tracker.hasTombstone(subject),
    },
    log: silentLogger,
  });
  return { cluster, tracker, snapshots };
}

/** Reads THSM_KEY to its end, unless `start` returns false. */
async function advance(
  { snapshots }: OpenKeys,
  start: (snapshots: Snapshots<State>) => Promise<boolean>,
): Promise<boolean> {
  try {
    if (!(await start(snapshots))) return false;
    await snapshots.catchUp();
    snapshots.saveIfDue();
    return true;
  } finally {
    await snapshots.close();
  }
}

/** Proofs are slow to verify, so only those of the newest keys are: their DS records may not be published yet. */
export const verifiedKeys = 8;

export function isGenerated({ state, dealing, owner }: KeyRecord): boolean {
  const isJoint = dealing.kind === "generation" && dealing.protocol === "joint";
  return state === "active" && isJoint && needsResharing(dealing) && !owner;
}

/** Unpacks only the records whose outlines lack something that a rule needs. */
export function unpackKeys(
  { tracker, history }: KeysRead,
  names: KeyNames,
  cluster: Cluster,
): Partial<View> {
  const summaries = Array.from(tracker.table.keys, ({ summary }) => summary);
  const outlines = tracker.table.outlines(needsRecord);
  const newest = new Set(outlines.filter(isGenerated).slice(-verifiedKeys));
  const records = outlines.map((outline, i): NamedRecord => {
    const record = (newest.has(outline) && tracker.get(outline.keyId)) || outline;
    const { id, zone, token = "" } = summaries[i] ?? {};
    const guard = guardInForce(record)?.statement;
    const name = names.nameOf({ id, zone, guard, isUser: (one) => cluster.mayUse(one, token) });
    return name === undefined ? record : Object.assign({ name }, record);
  });
  const backups = listCurrentBackups(tracker);
  return { tracker, history, records, summaries, backups };
}
