/** @module Completes the backup directory after a process was killed while it imported a key. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { removePublicFile } from "../../base/process/files.js";
import { eraseOrphanedDrafts, listIfPresent } from "../../identity/secret-file.js";
import { presentBackup } from "../../keys/backups.js";
import { backupHash } from "../../keys/custodians/backup.js";
import { isStateFile, readKeyIdFromPath, saveKeyState } from "../../keys/custodians/key-state.js";
import { dnskeyNameOf, isImportedProposal } from "../../keys/group-key.js";
import { dealingWith, type KeyRecord } from "../../keys/key-record.js";
import type { Bus } from "../bus.js";
import { backupName } from "../changes/backup.js";

type Parts = Pick<Bus, "client" | "keys" | "backupDirectory">;

/** It opens only the records of the keys whose files are incomplete. @throws what `node:fs` throws */
export async function settleBackups(bus: Parts): Promise<void> {
  const { client, keys, backupDirectory: directory } = bus;
  await eraseOrphanedDrafts(directory);
  for (const [keyId, names] of Map.groupBy(await listIfPresent(directory), readKeyIdFromPath)) {
    const key = keys.table.get(keyId);
    if (key === undefined) continue;
    const { proposal } = key.group.outline;
    if (proposal.client !== client || !isImportedProposal(proposal)) continue;
    // A state file has a dated copy.
    if (key.summary.state === "active" && names.filter(isStateFile).length < 2)
      await saveKeyState(directory, key.record);
    if (key.summary.state !== "abandoned") continue;
    const { record } = key;
    if (await isSuperseded(bus, record))
      await removePublicFile(join(directory, backupName(keyId, record.dealing)));
  }
}

/** A THSM_KEY that was rolled back can show a key in use as abandoned. So its backup stays, unless another one here has the key. */
async function isSuperseded(bus: Parts, { proposal }: KeyRecord): Promise<boolean> {
  const publicKey = dnskeyNameOf(proposal);
  if (publicKey === undefined) return false;
  for (const twin of bus.keys.table.withPublicKey(proposal.token, publicKey)) {
    const backup = twin.state === "active" ? presentBackup(twin) : undefined;
    const dealing = backup && dealingWith(twin, backup.dealing);
    if (dealing?.proposal.client !== bus.client) continue;
    const path = join(bus.backupDirectory, backupName(twin.keyId, dealing));
    if ((await readFile(path).then(backupHash, () => "")) === backup?.hash) return true;
  }
  return false;
}
