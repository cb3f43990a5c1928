/** @module Fetches the current backups that a keeper's directory lacks. It stores only files whose hashes THSM_KEY records. */
import { statfs } from "node:fs/promises";
import { dirname } from "node:path";
import { HsmError, unlessRefused } from "../../base/errors.js";
import { mkdir } from "../../base/process/files.js";
import type { IdentityKey } from "../../identity/identity-key.js";
import { syncDirectory } from "../../identity/secret-file.js";
import { isKeptBy, listCurrentBackups, type CurrentBackup } from "../current-backups.js";
import { listBackups, type BackupCopy } from "../custodians/backup-directory.js";
import { publicKeyText } from "../custodians/backup.js";
import { readBackupFile } from "../custodians/joint-backup.js";
import { readKeyIdFromPath } from "../custodians/key-state.js";
import { presentBackup } from "../backups.js";
import { openProposedKey } from "../group-key.js";
import { dealingWith } from "../key-record.js";
import { fetchBackups } from "./fetch.js";
import type { Shelf } from "./serve.js";
import { Allowances, storeCopy } from "./store.js";

export interface Stock {
  readonly copies: readonly BackupCopy[];
  readonly lacking: readonly CurrentBackup[];
}

/** @throws what `listBackups` throws */
export async function takeStock({ self, directory, cluster, keys }: Shelf): Promise<Stock> {
  // In this order, a file that this host writes meanwhile does not count as lacking.
  const due = listCurrentBackups(keys).filter(
    (one) => self.role === "auditor" || isKeptBy(cluster, self.name, one),
  );
  const { copies } = await listBackups(directory);
  const held = new Set(copies.map(({ hash }) => hash));
  return { copies, lacking: due.filter(({ hash }) => !held.has(hash)) };
}

/** `mode` is that of a new directory. */
export async function makeDirectory(directory: string, mode: number): Promise<void> {
  if ((await mkdir(directory, { recursive: true, mode })) !== undefined)
    await syncDirectory(dirname(directory));
}

/**
 * Calls `onStored` with the keys of each file that is on disk. `key` signs the list. The directory must exist.
 * @throws HsmError `ERR_REFUSED_BY_POLICY`; what `node:fs` throws
 */
export async function fetchLacking(
  shelf: Shelf,
  key: IdentityKey,
  { copies, lacking }: Stock,
  onStored: (keyIds: readonly string[]) => void,
): Promise<void> {
  const { directory, keys } = shelf;
  const { bavail, bsize } = await statfs(directory);
  const allowances = new Allowances(bavail * bsize);
  for (const { name, bytes } of copies)
    allowances.count(keys.times.backups.get(readKeyIdFromPath(name))?.client ?? "", bytes);
  const hasRoom = ({ client }: CurrentBackup): boolean => allowances.hasRoom(client);
  // Any client can record another's hash for a key of its own, so a file is good if it fits one of the records.
  const wanted = Map.groupBy(lacking, ({ hash }) => hash);
  const hashes = [...wanted].flatMap(([hash, same]) => (same.some(hasRoom) ? hash : []));
  await fetchBackups(shelf, key, hashes, async (hash, bytes) => {
    const same = wanted.get(hash) ?? [];
    for (const { keyId, client } of same.filter(hasRoom)) {
      const epoch = findEpoch(shelf, keyId, hash, bytes);
      if (epoch === undefined) continue;
      await storeCopy(directory, { keyId, epoch }, bytes);
      allowances.add(client, bytes.length);
      wanted.delete(hash);
      return onStored(same.map((one) => one.keyId));
    }
  });
  const refused = [...wanted.values()].flat().find((one) => !hasRoom(one));
  if (refused === undefined) return;
  const text = `the backups of client ${refused.client} take too much of the free space: enlarge the disk, or find out why that client makes so many`;
  throw new HsmError("ERR_REFUSED_BY_POLICY", text);
}

/** Undefined unless the file is still the current backup of that key, and has its public key. */
function findEpoch(
  { keys }: Shelf,
  keyId: string,
  hash: string,
  bytes: Uint8Array,
): number | undefined {
  const record = keys.table.get(keyId)?.record;
  const backup = record?.state === "active" ? presentBackup(record) : undefined;
  if (record === undefined || backup?.hash !== hash) return undefined;
  const fits = unlessRefused(
    () => readBackupFile(bytes).publicKey === publicKeyText(openProposedKey(record.proposal)),
  );
  return fits ? (dealingWith(record, backup.dealing) ?? record.dealing).epoch : undefined;
}
