/** @module Chooses the backup files to restore, and whether their keys are restored in place or as new keys. */
import { backupHash } from "../../custodians/backup.js";
import { envelopeMismatch, readBackupFile } from "../../custodians/joint-backup.js";
import { withLockNotice } from "../../custodians/lock-notice.js";
import { readSavedFile } from "../../custodians/saved-file.js";
import { HsmError, reasonOf } from "../../errors.js";
import { custodianSetText } from "../../identity/custodian.js";
import { namedCustodianSet, isFinished, recordOfBackup } from "../../keys/backups.js";
import { requireDealer } from "../../keys/dealers.js";
import { wasActivated, type DealingRecord } from "../../keys/dealing.js";
import { needsGuard } from "../../keys/guard-record.js";
import { dealingWith, type KeyRecord } from "../../keys/key-record.js";
import type { RedealResult, RestoreOptions } from "../api.js";
import { PublicKeys } from "./public-keys.js";
import { restoreAsNew, type IndexedContext, type RestoreContext } from "./restore-as-new.js";
import type { OpenedBackup } from "./exchange.js";
import { restoreActive } from "./restore-active.js";

/** @throws HsmError as `HsmClient.restoreKeys` */
export async function restoreKeys(
  context: RestoreContext,
  options: RestoreOptions,
  signal: AbortSignal,
): Promise<RedealResult[]> {
  // A rehearsal reconstructs the key too.
  requireDealer(context.cluster, context.client, "restore keys or rehearse a restore");
  const publicKeys = new PublicKeys(context.bus.keys);
  return await restore({ ...context, publicKeys }, options, signal).finally(publicKeys.close);
}

async function restore(
  context: IndexedContext,
  options: RestoreOptions,
  signal: AbortSignal,
): Promise<RedealResult[]> {
  const { asNew = false, onRemark } = options;
  const [revived, keyIds] = [new Set(options.revived), options.keyIds && new Set(options.keyIds)];
  const isAsNew = asNew || revived.size > 0;
  const wanted = (await openAll(context, options)).filter(({ backup: { path }, record }) => {
    const { state = "not recorded" } = record ?? {};
    // A destroyed key is restored only if its file is named explicitly, not because it shares a directory.
    const isWanted =
      state === "active" ? !isAsNew : revived.has(path) || (asNew && record === undefined);
    if (!isWanted) onRemark?.(`${path}: skipped, because its key is ${state}`);
    return isWanted;
  });
  const chosen = wanted.filter(({ backup: { path }, record }) => {
    if (isAsNew || keyIds === undefined || keyIds.has(record?.keyId ?? "")) return true;
    onRemark?.(`${path}: skipped, because key ${record?.label} needs no restore`);
    return false;
  });
  if (chosen.length === 0 && wanted.length > 0) {
    throw new HsmError(
      "ERR_UNKNOWN_KEY",
      "no key in these backups needs a restore: thsm status shows how to repair a key that cannot sign. If nodes are permanently gone, specify them with --lost",
    );
  }
  if (chosen.length === 0) {
    const text = isAsNew
      ? "every key in these backups is active or was destroyed: to restore a destroyed key, specify its backup file instead of a directory"
      : "no key in these backups is active: use --as-new to restore one as a new key";
    throw new HsmError("ERR_UNKNOWN_KEY", text);
  }
  for (const { file } of chosen.map(({ backup }) => backup)) {
    if (options.isRehearsal !== true || file.requires?.includes("dealerless") !== true) continue;
    onRemark?.(
      `warning: key ${file.label} was generated without a dealer, and a rehearsal reveals it to this machine. To avoid that, stop now and rehearse with a test key`,
    );
  }
  const locked = chosen
    .filter(({ backup, record }) =>
      isAsNew
        ? options.locked === true || wasLocked(context, backup)
        : record && needsGuard(record),
    )
    .map(({ backup }) => backup.file);
  const request = { ...options, reason: withLockNotice(options.reason, locked) };
  if (isAsNew) {
    const files = new Set(locked);
    const backups = chosen.map(({ backup }) => ({ backup, isLocked: files.has(backup.file) }));
    return await restoreAsNew(context, backups, request, signal);
  }
  // The record decides whether the new shares are locked. It may be rolled back, or be that of a decoy with the same public key.
  const open = chosen.find(
    ({ backup, record }) =>
      !(record && needsGuard(record)) &&
      (options.locked === true || isOfLockedKey(context, backup)),
  );
  if (open !== undefined) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `${open.backup.path}: THSM_KEY shows key ${open.record?.keyId} without a guard, so this restore would not lock it. If the key had a guard, see docs/keys/guards.md. To add a first guard, restore the key without --locked, and run thsm ceremony guard`,
    );
  }
  const isMoved = chosen.some(
    ({ record }) => (options.token ?? record?.proposal.token) !== record?.proposal.token,
  );
  if (isMoved || options.clients !== undefined) {
    const text = "a recorded key keeps its token and clients: --token and --client need --as-new";
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  const keys = chosen.map(({ backup, record }) => ({
    keyId: record?.keyId ?? backup.file.key,
    backup,
  }));
  return await restoreActive(context, keys, request, signal);
}

/** Only the file's own key counts, because a false record must not block a restore. */
function isOfLockedKey({ publicKeys }: IndexedContext, { file }: OpenedBackup): boolean {
  const isOwn = ({ keyId, proposal, dealing }: KeyRecord): boolean =>
    keyId === file.key && proposal.token === file.token && wasActivated(dealing.state);
  return (
    file.requires?.includes("guard") === true ||
    publicKeys.find(file.publicKey).some((one) => isOwn(one) && needsGuard(one))
  );
}

/** The backup may be older than the guard, and the key may have had several ids. */
function wasLocked(
  { publicKeys, cluster, client }: IndexedContext,
  { file }: OpenedBackup,
): boolean {
  return (
    file.requires?.includes("guard") === true ||
    publicKeys.find(file.publicKey).some(
      (one) =>
        needsGuard(one) &&
        // Another token's client could claim the public key, to have a ZSK restored locked.
        (one.keyId === file.key || cluster.mayUse(client, one.proposal.token)) &&
        wasActivated(one.dealing.state),
    )
  );
}

interface BackupWithRecord {
  readonly backup: OpenedBackup;
  readonly record: KeyRecord | undefined;
}

/**
 * Returns one backup per key, with the key's record. Invalid files are skipped.
 * @throws HsmError if all files are invalid
 */
async function openAll(
  context: IndexedContext,
  { backups: paths, onRemark }: RestoreOptions,
): Promise<BackupWithRecord[]> {
  const { cluster, client } = context;
  const found: BackupWithRecord[] = [];
  let fault: unknown;
  for (const path of paths) {
    try {
      const backup = await openFile(path);
      const record = keyOf(context, backup);
      const token = record?.proposal.token;
      if (token !== undefined && !cluster.mayUse(client, token)) {
        throw new HsmError("ERR_UNKNOWN_KEY", `client ${client} may not use token ${token}`);
      }
      if (record !== undefined) checkEnvelopes(backup, record, onRemark);
      found.push({ backup, record });
    } catch (error) {
      fault ??= error;
      onRemark?.(`${path}: skipped: ${reasonOf(error)}`);
    }
  }
  if (found.length === 0) throw fault;
  return bestOfEach(found, onRemark);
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
  { path, bytes, file }: OpenedBackup,
  record: KeyRecord,
  onRemark: RestoreOptions["onRemark"],
): void {
  const dealing = dealingOfBackup(record, backupHash(bytes));
  const mismatch = dealing?.protocol === "joint" ? envelopeMismatch(file, dealing) : undefined;
  if (mismatch === undefined) return;
  if (!mismatch.canRestore)
    throw new HsmError("ERR_CONFLICT", `${mismatch.text}: use another backup`);
  onRemark?.(`${path}: ${mismatch.text}`);
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` */
async function openFile(path: string): Promise<OpenedBackup> {
  try {
    const bytes = await readSavedFile(path, "backup");
    return { path, bytes, file: readBackupFile(bytes) };
  } catch (cause) {
    throw new HsmError("ERR_INVALID_ARGUMENT", `${path}: ${reasonOf(cause)}`, { cause });
  }
}

/** @throws HsmError `ERR_CONFLICT` if the file's key is active, and has no such backup */
function keyOf(
  { bus: { keys }, publicKeys, cluster, client }: IndexedContext,
  { bytes, file }: OpenedBackup,
): KeyRecord | undefined {
  const hash = backupHash(bytes);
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

/**
 * Selects each key's newest backup among those of completed dealings.
 * @throws HsmError `ERR_INVALID_ARGUMENT` if a key has several backups, and no record to choose by
 */
function bestOfEach(
  found: readonly BackupWithRecord[],
  onRemark: RestoreOptions["onRemark"],
): BackupWithRecord[] {
  const byKey = new Map<string, BackupWithRecord[]>();
  for (const one of found) {
    const name = one.backup.file.publicKey;
    const hash = backupHash(one.backup.bytes);
    const others = byKey.get(name) ?? [];
    const isCopy = others.some(({ backup }) => backupHash(backup.bytes) === hash);
    const known = one.record?.backups.find((backup) => backup.hash === hash);
    const isUsed = one.record === undefined || (known && isFinished(one.record, known)) === true;
    if (!isUsed)
      onRemark?.(
        `${one.backup.path}: skipped: the dealing that created this backup was not completed`,
      );
    else if (!isCopy) byKey.set(name, [...others, one]);
  }
  return [...byKey.values()].map((same) => {
    const ranked = same.toSorted((a, b) => (a.backup.file.time < b.backup.file.time ? 1 : -1));
    const [best, ...rest] = ranked;
    if (best === undefined) throw new TypeError("unreachable");
    const names = ranked.map(({ backup: { path, file } }) => {
      const custodianSet = namedCustodianSet(file);
      return `${path} from ${file.time}${custodianSet === undefined ? "" : `, restorable by ${custodianSetText(custodianSet)}`}`;
    });
    if (rest.length > 0 && ranked.some(({ record }) => record === undefined)) {
      const text = `key ${best.backup.file.label} is not recorded and has several backups. Specify one of them: ${names.join("; ")}`;
      throw new HsmError("ERR_INVALID_ARGUMENT", text);
    }
    for (const name of names.slice(1)) onRemark?.(`${name}: skipped: a newer backup exists`);
    return best;
  });
}
