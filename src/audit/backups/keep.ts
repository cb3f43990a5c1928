/** @module Exchanges backups with the clients, and keeps each key's state file, in the auditor's backup directory. */
import { randomInt } from "node:crypto";
import { readdir } from "node:fs/promises";
import type { NatsConnection } from "nats";
import { fetchLacking, makeDirectory, takeStock } from "../../keys/copies/fill.js";
import { BackupServer, type Shelf } from "../../keys/copies/serve.js";
import { isStateFile, readKeyIdFromPath, saveKeyState } from "../../keys/custodians/key-state.js";
import { HsmError, reasonOf } from "../../base/errors.js";
import { silentLogger } from "../../base/log.js";
import type { Cluster } from "../../identity/cluster.js";
import type { IdentityKey } from "../../identity/identity-key.js";
import { StreamReader } from "../../streams/access/read.js";
import { isInside } from "../../streams/topics/receipts.js";
import { groupKeys } from "../../base/util/key-groups.js";
import { pause } from "../../base/util/waiting.js";
import { withKeyChanges, type KeyChanges } from "./changes.js";

/** Each run also compares this many unchanged keys with their state files, which may have been damaged or replaced. */
const sampledStates = 100;
/** A daemon that lacks a file answers the auditor's list with its own at once. One that is late gets the next run. */
const listenMs = 500;

interface Auditor {
  readonly auditor: string;
  readonly key: IdentityKey;
  readonly cluster: Cluster;
  readonly connection: NatsConnection;
  readonly directory: string;
  readonly archive: string;
}

export interface BackupsKept {
  readonly directory: string;
  /** The number of files that this run has stored. */
  readonly copied: number;
  /** The number of active keys whose current backup the directory still lacks. Absent if unknown. */
  readonly lacking?: number;
  /** Why the run could not finish. */
  readonly error?: string;
}

type Tally = { -readonly [Field in keyof BackupsKept]: BackupsKept[Field] };

/** Never rejects, because archiving must go on. */
export async function keepBackups(member: Auditor): Promise<BackupsKept> {
  const { auditor, key, cluster, connection, directory, archive } = member;
  const kept: Tally = { directory, copied: 0 };
  const fail = (error: unknown): void => void (kept.error ??= reasonOf(error));
  try {
    // People pass an archive on, and delete its old segments.
    if (await isInside(archive, directory)) {
      const text =
        "it is inside the archive: set backupDirectory in auditor.toml to another directory";
      throw new HsmError("ERR_INVALID_CONFIG", text);
    }
    await makeDirectory(directory, 0o700);
    await withKeyChanges(cluster, new StreamReader(connection), directory, async (changes) => {
      const self = { name: auditor, role: "auditor" } as const;
      const shelf = { self, directory, cluster, connection, keys: changes.tracker };
      await exchange(shelf, key, kept).catch(fail);
      await saveStates(directory, changes);
    });
  } catch (error) {
    fail(error);
  }
  return kept;
}

/** Even an empty list is sent, because it tells the daemons that the auditor listens. */
async function exchange(shelf: Shelf, key: IdentityKey, kept: Tally): Promise<void> {
  const stock = await takeStock(shelf);
  let lacking = (kept.lacking = stock.lacking.length);
  const server = new BackupServer(shelf, silentLogger);
  try {
    await fetchLacking(shelf, key, stock, (keyIds) => {
      kept.copied += 1;
      kept.lacking = lacking -= keyIds.length;
    });
  } finally {
    await pause(listenMs);
    await server.drain();
  }
}

async function saveStates(directory: string, { tracker, changed }: KeyChanges): Promise<void> {
  const { backups } = tracker.times;
  const names = (await readdir(directory)).filter(isStateFile);
  const files = new Map(groupKeys(names, readKeyIdFromPath));
  const isDue = (keyId: string): boolean =>
    changed.has(keyId) ||
    (files.get(keyId)?.length ?? 0) < 2 ||
    randomInt(backups.size) < sampledStates;
  const records = tracker.table.select(
    ({ keyId, state }) => state !== "proposed" && backups.has(keyId) && isDue(keyId),
  );
  for (const record of records) await saveKeyState(directory, record);
}
