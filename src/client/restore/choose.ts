/** @module Chooses one backup of each key, by the key's record on THSM_KEY, or else by its state file. */
import {
  chooseByStates,
  currentBackup,
  listFormerIds,
  findHistory,
  preferNamed,
  type Choice,
} from "../../keys/custodians/current-backup.js";
import type { SavedKeyState } from "../../keys/custodians/key-state.js";
import {
  readSavedKeys,
  type OnRemark,
  type OpenedBackup,
} from "../../keys/custodians/saved-keys.js";
import { envelopeMismatch } from "../../keys/custodians/joint-backup.js";
import { HsmError, reasonOf } from "../../base/errors.js";
import { isFinished, recordOfBackup } from "../../keys/backups.js";
import type { DealingRecord } from "../../keys/dealing.js";
import { dealingWith, type KeyRecord } from "../../keys/key-record.js";
import type { RestoreOptions } from "../api.js";
import type { IndexedContext } from "./context.js";

export interface ChosenBackup extends Choice {
  readonly record: KeyRecord | undefined;
  /** @see historyOf */
  readonly states: readonly SavedKeyState[];
  readonly formerIds: readonly string[];
}

/**
 * Skips, and reports, the other files.
 * @throws HsmError if all files are invalid
 */
export async function chooseBackups(
  context: IndexedContext,
  { backups: paths, revived, onRemark }: RestoreOptions,
): Promise<ChosenBackup[]> {
  const named = new Set(revived);
  const chosen: ChosenBackup[] = [];
  let fault: unknown;
  for (const all of await readSavedKeys(paths, onRemark)) {
    const records = new Map<OpenedBackup, KeyRecord | undefined>();
    for (const backup of preferNamed(all.backups, named)) {
      try {
        records.set(backup, checkedRecord(context, backup, onRemark));
      } catch (error) {
        fault ??= error;
        onRemark?.(`${backup.path}: skipped: ${reasonOf(error)}`);
      }
    }
    if (records.size === 0) continue;
    const backups = [...records.keys()];
    const recorded = recordedHashes([...records.values()].filter((one) => one !== undefined));
    const choice =
      recorded.length > 0
        ? { backup: currentBackup(backups, recorded, onRemark) }
        : chooseByStates({ ...all, backups }, named, onRemark);
    const { backup } = choice;
    const history = { states: findHistory(all, backup), formerIds: listFormerIds(all, backup) };
    chosen.push({ ...choice, ...history, record: records.get(backup) });
  }
  if (chosen.length === 0) throw fault;
  return chosen;
}

/** Those of an active key come last, because the same key pair may also have a destroyed record. */
function recordedHashes(records: readonly KeyRecord[]): string[] {
  return records
    .toSorted((a, b) => Number(a.state === "active") - Number(b.state === "active"))
    .flatMap((record) => record.backups.filter((one) => isFinished(record, one)))
    .map(({ hash }) => hash);
}

/** @throws HsmError if this client must not restore from the file */
function checkedRecord(
  context: IndexedContext,
  backup: OpenedBackup,
  onRemark: OnRemark,
): KeyRecord | undefined {
  const { cluster, client } = context;
  const record = keyOf(context, backup);
  if (record === undefined) return undefined;
  const { token } = record.proposal;
  if (!cluster.mayUse(client, token))
    throw new HsmError("ERR_UNKNOWN_KEY", `client ${client} may not use token ${token}`);
  if (!record.backups.some((one) => one.hash === backup.hash && isFinished(record, one)))
    throw new HsmError("ERR_UNKNOWN_KEY", "the dealing that created this backup was not completed");
  checkEnvelopes(backup, record, onRemark);
  return record;
}

function dealingOfBackup(record: KeyRecord, hash: string): DealingRecord | undefined {
  return dealingWith(record, record.backups.find((one) => one.hash === hash)?.dealing);
}

/** A joint dealing makes its own backup. If it records the file of another key, its client has copied the hash. */
function isForeignRecord(record: KeyRecord, hash: string, fileKeyId: string): boolean {
  return record.keyId !== fileKeyId && dealingOfBackup(record, hash)?.protocol === "joint";
}

/** @throws HsmError `ERR_CONFLICT` if a client has recorded a file with too few of the nodes' envelopes */
function checkEnvelopes(
  { path, hash, file }: OpenedBackup,
  record: KeyRecord,
  onRemark: OnRemark,
): void {
  const dealing = dealingOfBackup(record, hash);
  const mismatch = dealing?.protocol === "joint" ? envelopeMismatch(file, dealing) : undefined;
  if (mismatch === undefined) return;
  if (!mismatch.canRestore)
    throw new HsmError("ERR_CONFLICT", `${mismatch.text}: use another backup`);
  onRemark?.(`${path}: ${mismatch.text}`);
}

/** @throws HsmError `ERR_CONFLICT` if the file's key is active, and has no such backup */
function keyOf(
  { bus: { keys }, publicKeys, cluster, client }: IndexedContext,
  { hash, file }: OpenedBackup,
): KeyRecord | undefined {
  // Any client can record the hash for a key of its own, so the public key must match too.
  const records = publicKeys
    .find(file.publicKey)
    .filter(({ backups }) => backups.some((one) => one.hash === hash))
    .filter((one) => !isForeignRecord(one, hash, file.key))
    .toReversed();
  const mayUse = (token: string): boolean => cluster.mayUse(client, token);
  const found = recordOfBackup(records, { hash, keyId: file.key }, mayUse);
  const known = keys.record(file.key);
  // After the loss of its record, any client can create another key under the file's id.
  if (found !== undefined || known?.state !== "active" || keys.publicKey(known) !== file.publicKey)
    return found;
  const text =
    `backup ${hash.slice(0, 16)} of key ${known.label} is not recorded: it is damaged, was made by someone else, or is newer than THSM_KEY. ` +
    `If the NATS store was restored, run thsm cluster recover. If the nodes have lost key ${known.keyId}, destroy it and restore this file with --as-new`;
  throw new HsmError("ERR_CONFLICT", text);
}
