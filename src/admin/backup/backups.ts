/** @module Finds backup files, and compares them with the backups that the cluster has recorded. */
import { basename, join } from "node:path";
import { readdir, stat } from "node:fs/promises";
import { counted } from "../../base/util/format.js";
import type { HsmClient, RecordedBackup, KeyInfo, RestoreOptions } from "../../client/index.js";
import { reasonOf, HsmError } from "../../base/errors.js";
import { oneLine } from "../../base/util/one-line.js";
import { backupHash } from "../../keys/custodians/backup.js";
import {
  envelopeMismatch,
  envelopesNeeded,
  readBackupFile,
  type BackupFile,
} from "../../keys/custodians/joint-backup.js";
import { isStateFile } from "../../keys/custodians/key-state.js";
import type { OnRemark } from "../../keys/custodians/saved-keys.js";
import { isSavedFile, readSavedFile } from "../../keys/custodians/saved-file.js";
import { custodianSetText } from "../../identity/custodian.js";
import { listText } from "../../base/util/key-groups.js";
import { cannotRead } from "../../base/util/small-file.js";
import { inTokens } from "../key/select.js";

/**
 * Expands files and directories to a list of backup files, and names what it skips.
 * @throws HsmError `ERR_INVALID_ARGUMENT`
 */
export async function backupFiles(
  paths: readonly string[],
  onRemark?: OnRemark,
): Promise<string[]> {
  // A script may name DIRECTORY/*, which includes the state files.
  return (await savedFiles(paths, onRemark)).filter((path) => !isStateFile(path));
}

async function savedFiles(paths: readonly string[], onRemark: OnRemark): Promise<string[]> {
  const found = paths.map((path) => filesAt(path, onRemark).catch(cannotRead(path)));
  return (await Promise.all(found)).flat().toSorted();
}

async function filesAt(path: string, onRemark: OnRemark): Promise<string[]> {
  if (!(await stat(path)).isDirectory()) return [path];
  const [files, skipped]: [string[], string[]] = [[], []];
  for (const file of (await readdir(path)).map((name) => join(path, name))) {
    if (isStateFile(file) || (await isSavedFile(file, "backup"))) files.push(file);
    // Clients and auditors keep their caches in hidden files.
    else if (!basename(file).startsWith(".")) skipped.push(basename(file));
  }
  if (skipped.length > 0) {
    onRemark?.(
      `${path}: skipped ${listText(skipped)}. To use a subdirectory, or a backup that was set aside, specify its path`,
    );
  } else if (files.length === 0) onRemark?.(`${path}: skipped: it has no backup or state file`);
  return files;
}

/** Includes the state files. @throws HsmError `ERR_INVALID_ARGUMENT`, also if there is no backup file */
export async function requireSavedFiles(
  paths: readonly string[],
  onRemark: OnRemark,
): Promise<string[]> {
  const files = await savedFiles(paths, onRemark);
  if (!files.every(isStateFile)) return files;
  throw new HsmError("ERR_INVALID_ARGUMENT", "no backup files (*.backup) were found");
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` */
export async function backupsToRestore(
  paths: readonly string[],
  { asNew, locked }: Pick<RestoreOptions, "asNew" | "locked">,
  onRemark?: OnRemark,
): Promise<Pick<RestoreOptions, "backups" | "revived">> {
  const files = await requireSavedFiles(paths, onRemark);
  const backups = files.filter((file) => !isStateFile(file));
  // Restore a destroyed key only if its file is named, because a directory may hold unwanted backups.
  const named = new Set(paths);
  const revived = asNew === true ? backups.filter((file) => named.has(file)) : [];
  // A lock is permanent, and a directory may also hold the backups of ZSKs.
  if (locked === true && backups.some((file) => !named.has(file)))
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      "with --locked, specify the backup files of the KSKs, not a directory",
    );
  return { backups: files, revived };
}

interface BackupMargin {
  /** The number of envelopes beyond those that a restore needs. */
  readonly toleratedFaults: number;
  readonly warning?: string;
}

/**
 * A node can encrypt junk in place of its share, and only a restore or a rehearsal detects that.
 * `compromises`: how many compromised nodes the key tolerated when it was backed up.
 */
function backupMargin(label: string, envelopes: number, compromises: number): BackupMargin {
  const toleratedFaults = envelopes - (compromises + 1);
  if (toleratedFaults >= compromises) return { toleratedFaults };
  const warning = oneLine(
    `warning: key ${JSON.stringify(label)} tolerates ${counted(compromises, "compromised node")}, but its backup tolerates ${toleratedFaults}:` +
      ` a node can encrypt junk in place of its share. Back the key up on ${2 * compromises + 1} running nodes with thsm key redeal --nodes --custodians,` +
      " or test this file with thsm backup restore --rehearse, which reveals the key to its machine. Until then, keep any earlier backup",
  );
  return { toleratedFaults, warning };
}

/** For keys that have just been backed up. Never fails, because the caller's work is already done. */
export async function newBackupWarnings(
  client: Pick<HsmClient, "tokens" | "keys" | "backups">,
  keyIds: readonly string[],
): Promise<string[]> {
  const ofToken = async (token: string): Promise<string[]> => {
    const [keys, backups] = await Promise.all([client.keys(token), client.backups(token)]);
    const current = backups.filter(({ state }) => state === "present");
    const [wanted, byKey] = [new Set(keyIds), new Map(current.map((one) => [one.keyId, one]))];
    return keys
      .filter(({ keyId }) => wanted.has(keyId))
      .flatMap(({ keyId, label, mayBeStolen }) => {
        const present = byKey.get(keyId);
        if (present?.envelopes === undefined) return [];
        return backupMargin(label, present.envelopes.length, mayBeStolen).warning ?? [];
      });
  };
  try {
    return await inTokens(client, undefined, ofToken);
  } catch (error) {
    const reason = oneLine(reasonOf(error));
    return [`warning: cannot check the new backup (${reason}): run thsm backup verify`];
  }
}

interface Verdict extends Partial<BackupMargin> {
  readonly file?: string;
  readonly key?: string;
  readonly state:
    | "good"
    | "older"
    | "unfinished"
    | "destroyed"
    | "unknown"
    | "forged"
    | "missing"
    | "none";
  readonly text: string;
}

/** The states that need attention. */
export const badStates: ReadonlySet<Verdict["state"]> = new Set([
  "unfinished",
  "destroyed",
  "unknown",
  "forged",
  "missing",
]);

/** A verdict for each file, and for each key whose current backup is not among them. */
export async function verifyBackups(
  files: readonly string[],
  backups: readonly RecordedBackup[],
  keys: readonly KeyInfo[],
): Promise<Verdict[]> {
  const recorded = Map.groupBy(backups, ({ hash }) => hash);
  const found = await Array.fromAsync(files, (file) => classify(file, recorded));
  const here = new Set(found.flatMap(({ key, state }) => (state === "good" ? key : [])));
  const missing = keys
    .filter(({ keyId }) => !here.has(keyId))
    .map(({ keyId, label, backup }): Verdict => {
      const name = `key ${label} (${keyId.slice(0, 8)})`;
      return backup === undefined
        ? { key: keyId, state: "none", text: `${name} has no backup` }
        : { key: keyId, state: "missing", text: `the backup of ${name} is not among these files` };
    });
  return [...found, ...missing];
}

/** Marks the intact backups that are not for the present custodians. Their state stays `good`, because scripts read it. */
export function withCustodianVerdicts(
  verdicts: readonly Verdict[],
  backups: readonly RecordedBackup[],
): Verdict[] {
  const warnings = new Map(
    backups.flatMap(({ keyId, custodianWarning: text }) => (text ? [[keyId, text]] : [])),
  );
  return verdicts.map((one) => {
    const added = one.state === "good" ? warnings.get(one.key ?? "") : undefined;
    if (added === undefined) return one;
    return {
      ...one,
      text: `${one.text}; BUT see the warning about its custodians`,
      warning: [oneLine(`warning: ${added}`), one.warning ?? []].flat().join("\n"),
    };
  });
}

/** `recorded` lists the backups by hash, in the order in which they were recorded. */
export async function classify(
  file: string,
  recorded: ReadonlyMap<string, readonly RecordedBackup[]>,
): Promise<Verdict> {
  let bytes: Buffer;
  try {
    bytes = await readSavedFile(file, "backup");
  } catch (error) {
    if (!(error instanceof HsmError)) throw error;
    return { file, state: "unknown", text: `not a backup, or damaged (${error.message})` };
  }
  const hash = backupHash(bytes);
  const header = headOf(bytes);
  // Match the public key too, because any client can record this hash for a key of its own.
  const same = (recorded.get(hash) ?? []).filter((one) => one.publicKey === header?.publicKey);
  // Others can copy the hash only after the file's own dealing has recorded it.
  const own = same.find(({ keyId }) => keyId === header?.key);
  // A key that was restored with --as-new shares its backup with the original key. A joint dealing never shares one.
  const users = same.filter((one) => one === own || one.envelopes === undefined);
  const known = [own, ...users].find((one) => one?.keyState === "active") ?? users.at(-1);
  if (known === undefined) {
    const text =
      header === undefined
        ? "not a backup, or damaged"
        : `claims to be a backup of key ${header.label}, but is not recorded: it is damaged, belongs to another token, or was created secretly`;
    return { file, state: "unknown", text };
  }
  const { label, keyId, keyState, opening, custodians, state } = known;
  const guard = custodianSetText({ custodians, opening });
  const named = { file, key: keyId };
  const name = `key ${label} (${keyId.slice(0, 8)}), backup ${hash.slice(0, 16)}`;
  const mismatch =
    header && own?.envelopes && envelopeMismatch(header, { envelopes: new Map(own.envelopes) });
  if (mismatch !== undefined) {
    const text = `${name}: ${mismatch.text}. Back the key up again from another client`;
    return { ...named, state: "forged", text };
  }
  if (keyState === "proposed") {
    return { ...named, state: "older", text: `${name}: the key is still being generated` };
  }
  if (keyState !== "active") {
    const text = `${name} is ${keyState}, and ${guard} can restore it: destroy every copy of this file, unless you want that`;
    return { ...named, state: "destroyed", text };
  }
  if (state === "present") {
    const good = { ...named, state: "good", text: `${name}, ${guard}` } as const;
    if (header === undefined || !("envelopes" in header)) return good;
    const { length } = header.envelopes;
    const margin = backupMargin(label, length, envelopesNeeded(header) - 1);
    const text = `${good.text}; faulty envelopes tolerated: ${margin.toleratedFaults} of ${length}`;
    return { ...good, ...margin, text };
  }
  const text = `${guard} can also restore ${name} from this file: destroy every copy, unless you want that, or the key has no good backup`;
  return { ...named, state, text };
}

function headOf(bytes: Uint8Array): BackupFile | undefined {
  try {
    return readBackupFile(bytes);
  } catch {
    return undefined;
  }
}
