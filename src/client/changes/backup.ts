/**
 * @module Backs up a key during its dealing. The backup is recorded, then its file is written, and only then is
 * the dealing activated. So every active dealing has its file, and every file is recorded.
 */
import { access, constants, readFile } from "node:fs/promises";
import { basename, join, resolve } from "node:path";
import { backupHash } from "../../keys/custodians/backup.js";
import { describeError, HsmError, wrapError } from "../../base/errors.js";
import { writeFileDurably } from "../../identity/secret-file.js";
import { custodianSetFault, custodianSetFields } from "../../keys/backups.js";
import type { CustodianSet, KeyRecord } from "../../keys/key-record.js";
import { majorityOf } from "../../base/util/threshold.js";
import type { BackupWish } from "../api.js";
import type { Bus } from "../bus.js";
import { requireShape } from "../keys/key-updates.js";
import { publishDecision, type KeyDecision } from "../keys/decisions.js";
import { mkdir, removePublicFile } from "../../base/process/files.js";

/** A backup to make, and the source of its file. */
export interface BackupOrder extends BackupWish {
  readonly createFile: (record: KeyRecord, custodianSet: CustodianSet) => Promise<Uint8Array>;
}

/** The custodians and their threshold, which defaults to a majority. */
export function custodianSetOf({ custodians, opening }: BackupWish): CustodianSet {
  return { custodians, opening: opening ?? majorityOf(custodians.length) };
}

/**
 * Checks the backup options before any expensive work starts.
 * @throws HsmError `ERR_INVALID_ARGUMENT` for invalid custodians or an unwritable directory
 */
export async function requireBackup(options: BackupWish): Promise<void> {
  const { directory } = options;
  const custodianSet = custodianSetOf(options);
  const placeholder = { keyId: "0".repeat(32), hash: "0".repeat(64) };
  requireShape([backedUp(placeholder.hash, custodianSet)], "nobody", placeholder);
  const fault = custodianSetFault(custodianSet);
  if (fault !== undefined) throw new HsmError("ERR_INVALID_ARGUMENT", fault);
  try {
    await mkdir(directory, { recursive: true });
    await access(directory, constants.W_OK);
  } catch (cause) {
    throw wrapError("ERR_INVALID_ARGUMENT", `cannot write backups to ${resolve(directory)}`, cause);
  }
}

function backedUp(hash: string, custodianSet: CustodianSet): KeyDecision {
  return { type: "backed-up", backup: hash, ...custodianSetFields(custodianSet) };
}

/**
 * Records and writes the backup of a proposed dealing, and returns the paths of its files.
 * @throws HsmError `ERR_CONFLICT`; `ERR_INVALID_ARGUMENT` if the file cannot be written; errors of `createFile`
 */
export async function backUp(
  bus: Bus,
  record: KeyRecord,
  { createFile, ...options }: BackupOrder,
  signal: AbortSignal,
): Promise<string[]> {
  const custodianSet = custodianSetOf(options);
  const { keyId, dealing } = record;
  const bytes = await createFile(record, custodianSet);
  const hash = backupHash(bytes);
  await publishDecision(bus, { keyId, hash: dealing.hash }, backedUp(hash, custodianSet), {
    signal,
  });
  await bus.keys.catchUp();
  if (bus.keys.record(keyId)?.backups.some((one) => one.hash === hash) !== true) {
    throw new HsmError(
      "ERR_CONFLICT",
      "the backup was not recorded, because the key was abandoned in the meantime",
    );
  }
  const path = join(resolve(options.directory), backupName(keyId, dealing));
  try {
    await writeFileDurably(path, bytes, 0o644);
    if (backupHash(await readFile(path)) !== hash)
      throw new Error("the file differs from what was written");
  } catch (cause) {
    await removeBackup([path]);
    throw wrapError("ERR_INVALID_ARGUMENT", `cannot write the backup ${path}`, cause);
  }
  return [path, ...(await copyForKeepers(bus, path, bytes))];
}

/** The other keepers get only the files in the client's own directory. After a failure, status warns that they lack this one. */
async function copyForKeepers(bus: Bus, original: string, bytes: Uint8Array): Promise<string[]> {
  if (bus.cluster.roster?.backupCopies !== true) return [];
  const path = resolve(bus.backupDirectory, basename(original));
  if (path === original) return [];
  try {
    await mkdir(bus.backupDirectory, { recursive: true });
    await writeFileDurably(path, bytes, 0o644);
    return [path];
  } catch (error) {
    bus.log.warn(
      { event: "cannot-copy-a-backup", path, error: describeError(error) },
      "cannot put a copy of the backup where the other members get it",
    );
    return [];
  }
}

export function backupName(keyId: string, { epoch }: { readonly epoch: number }): string {
  return `${keyId}-${epoch}.backup`;
}

/** Removes the backup of a dealing that was never activated. */
export async function removeBackup(paths: readonly string[]): Promise<void> {
  for (const path of paths) await removePublicFile(path);
}
