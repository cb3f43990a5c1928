/**
 * @module Backs up a key during its dealing. The backup is recorded, then its file is written, and only then is
 * the dealing activated. So every active dealing has its file, and every file is recorded.
 */
import { access, constants, mkdir, readFile, rm } from "node:fs/promises";
import { join, resolve } from "node:path";
import { backupHash, type BackupSubject } from "../../custodians/backup.js";
import { HsmError, reasonOf } from "../../errors.js";
import { writeFileDurably } from "../../identity/secret-file.js";
import { custodianSetFault, custodianSetFields } from "../../keys/backups.js";
import type { CustodianSet, KeyRecord } from "../../keys/key-record.js";
import { majorityOf } from "../../util/threshold.js";
import type { BackupWish } from "../api.js";
import type { Bus } from "../bus.js";
import { requireShape } from "../keys/key-updates.js";
import type { DealingProcess } from "../dealer/dealing-process.js";
import { publishDecision, type Decision } from "../keys/decisions.js";

/** A backup to make, and the process that holds the key. */
export interface BackupOrder extends BackupWish {
  readonly dealer: Pick<DealingProcess, "backUp">;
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
    const text = `cannot write backups to ${resolve(directory)}: ${reasonOf(cause)}`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text, { cause });
  }
}

function backedUp(hash: string, custodianSet: CustodianSet): Decision {
  return { type: "backed-up", backup: hash, ...custodianSetFields(custodianSet) };
}

/**
 * Records and writes the backup of a proposed dealing, and returns its path.
 * @throws HsmError `ERR_CONFLICT`; `ERR_INVALID_ARGUMENT` if the file cannot be written; errors of the dealer
 */
export async function backUp(
  bus: Bus,
  client: string,
  record: KeyRecord,
  { dealer, ...options }: BackupOrder,
  signal: AbortSignal,
): Promise<string> {
  const custodianSet = custodianSetOf(options);
  const { keyId, dealing } = record;
  const bytes = await dealer.backUp(subjectOf(record), custodianSet, signal);
  const hash = backupHash(bytes);
  await publishDecision(bus, client, { keyId, hash: dealing.hash }, backedUp(hash, custodianSet), {
    signal,
  });
  await bus.keys.catchUp();
  if (bus.keys.record(keyId)?.backups.some((one) => one.hash === hash) !== true) {
    throw new HsmError(
      "ERR_CONFLICT",
      "the backup was not recorded, because the key was abandoned in the meantime",
    );
  }
  const path = join(resolve(options.directory), `${keyId}-${dealing.epoch}.backup`);
  try {
    await writeFileDurably(path, bytes, 0o644);
    if (backupHash(await readFile(path)) === hash) return path;
    throw new Error("the file differs from what was written");
  } catch (cause) {
    await removeBackup(path);
    const text = `cannot write the backup ${path}: ${reasonOf(cause)}`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text, { cause });
  }
}

/** Removes the backup of a dealing that was never activated. */
export async function removeBackup(path: string | undefined): Promise<void> {
  if (path !== undefined) await rm(path, { force: true });
}

function subjectOf({
  keyId,
  label,
  id,
  proposal,
  dealing,
}: KeyRecord): Omit<BackupSubject, "publicKey"> {
  const { token, algorithm, scheme, encodings, hashes, maxInputs, proofs, client } = proposal;
  const { clients, rateLimit, ratePeriodSeconds, zone, imported } = proposal;
  return {
    key: keyId,
    epoch: dealing.epoch,
    token,
    label,
    id,
    algorithm,
    scheme,
    encodings,
    hashes,
    maxInputs,
    proofs,
    client,
    ...(zone === undefined ? {} : { zone }),
    ...(imported === undefined ? {} : { imported }),
    ...(clients === undefined ? {} : { clients }),
    ...(rateLimit === undefined || ratePeriodSeconds === undefined
      ? {}
      : { rateLimit, ratePeriodSeconds }),
  };
}
