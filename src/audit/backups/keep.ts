/** @module Keeps a copy of every recorded backup, and each key's state file, in the auditor's backup directory. */
import { randomInt } from "node:crypto";
import { readdir, statfs } from "node:fs/promises";
import { dirname } from "node:path";
import { listBackups } from "../../keys/custodians/backup-directory.js";
import { publicKeyText } from "../../keys/custodians/backup.js";
import { readBackupFile } from "../../keys/custodians/joint-backup.js";
import { isStateFile, readKeyIdFromPath, saveKeyState } from "../../keys/custodians/key-state.js";
import { HsmError, reasonOf, unlessRefused } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { syncDirectory } from "../../identity/secret-file.js";
import { openProposedKey } from "../../keys/group-key.js";
import { mkdir } from "../../base/process/files.js";
import { StreamReader } from "../../streams/access/read.js";
import { isInside } from "../../streams/topics/receipts.js";
import { groupKeys } from "../../base/util/key-groups.js";
import { fetchBackups, type Asker } from "./fetch.js";
import { withRecordedBackups, type Recorded, type RecordedBackups } from "./recorded.js";
import { Allowances, storeCopy } from "./store.js";

/** Each run also compares this many unchanged keys with their state files, which may have been damaged or replaced. */
const sampledStates = 100;

interface Keeper extends Asker {
  readonly cluster: Cluster;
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

/** Never rejects, because archiving must go on. */
export async function keepBackups(keeper: Keeper): Promise<BackupsKept> {
  const { cluster, connection, directory, archive } = keeper;
  const kept: { -readonly [Field in keyof BackupsKept]: BackupsKept[Field] } = {
    directory,
    copied: 0,
  };
  const fail = (error: unknown): void => void (kept.error ??= reasonOf(error));
  try {
    // People pass an archive on, and delete its old segments.
    if (await isInside(archive, directory)) {
      const text =
        "it is inside the archive: set backupDirectory in auditor.toml to another directory";
      throw new HsmError("ERR_INVALID_CONFIG", text);
    }
    if ((await mkdir(directory, { recursive: true, mode: 0o700 })) !== undefined)
      await syncDirectory(dirname(directory));
    await withRecordedBackups(cluster, new StreamReader(connection), directory, async (keys) => {
      await copyLacking(keeper, keys, kept).catch(fail);
      await saveStates(directory, keys);
    });
  } catch (error) {
    fail(error);
  }
  return kept;
}

async function copyLacking(
  keeper: Keeper,
  { tracker, backups }: RecordedBackups,
  counts: { copied: number; lacking?: number },
): Promise<void> {
  const { directory } = keeper;
  const [{ copies }, { bavail, bsize }] = [await listBackups(directory), await statfs(directory)];
  const recorded = [...backups.values()].flat();
  const held = new Set(copies.map(({ hash }) => hash));
  const lacking = recorded
    .filter(({ hash }) => !held.has(hash))
    .toSorted((a, b) => Number(b.isCurrent) - Number(a.isCurrent));
  const allowances = new Allowances(bavail * bsize, recorded, copies);
  const hasRoom = ({ client }: Recorded): boolean => allowances.hasRoom(client);
  // Any client can record another's hash for a key of its own, so a file is good if it fits one of the records.
  const wanted = new Map(groupKeys(lacking.filter(hasRoom), ({ hash }) => hash));
  await fetchBackups(keeper, [...wanted.keys()], async (hash, bytes) => {
    const file = unlessRefused(() => readBackupFile(bytes));
    const fits = ({ keyId }: Recorded): boolean => {
      const record = tracker.get(keyId);
      const publicKey =
        record && unlessRefused(() => publicKeyText(openProposedKey(record.proposal)));
      return file !== undefined && file.publicKey === publicKey;
    };
    const own = wanted.get(hash)?.find((one) => hasRoom(one) && fits(one));
    if (own === undefined) return;
    await storeCopy(directory, own, bytes);
    allowances.add(own.client, bytes.length);
    held.add(hash);
    counts.copied += 1;
  });
  const left = lacking.filter(({ hash }) => !held.has(hash));
  counts.lacking = left.filter(({ isCurrent }) => isCurrent).length;
  const refused = left.find((one) => !hasRoom(one));
  if (refused === undefined) return;
  const text = `the backups of client ${refused.client} take too much of the free space: enlarge the disk, or find out why that client makes so many`;
  throw new HsmError("ERR_REFUSED_BY_POLICY", text);
}

async function saveStates(
  directory: string,
  { tracker, backups, changed }: RecordedBackups,
): Promise<void> {
  const names = (await readdir(directory)).filter(isStateFile);
  const files = new Map(groupKeys(names, readKeyIdFromPath));
  const isDue = (keyId: string): boolean =>
    changed.has(keyId) ||
    (files.get(keyId)?.length ?? 0) < 2 ||
    randomInt(backups.size) < sampledStates;
  for (const record of tracker.table.select(({ keyId }) => backups.has(keyId) && isDue(keyId)))
    await saveKeyState(directory, record);
}
