/** @module Reads backup files with the state files beside them. */
import { createPublicKey } from "node:crypto";
import { readdir } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { Dnskey } from "../../dns/dnskey.js";
import { HsmError, reasonOf, wrapError } from "../../base/errors.js";
import { dnskeyOf } from "../public-key.js";
import { groupKeys, listText } from "../../base/util/key-groups.js";
import { backupHash, readPublicKey } from "./backup.js";
import { readBackupFile, type BackupFile } from "./joint-backup.js";
import {
  isStateFile,
  readKeyIdFromPath,
  readKeyState,
  mergeEarlier,
  type SavedKeyState,
} from "./key-state.js";
import { readSavedFile } from "./saved-file.js";

export type OnRemark = ((text: string) => void) | undefined;

/** A backup file, with its parsed public fields. */
export interface OpenedBackup {
  readonly path: string;
  readonly bytes: Uint8Array;
  readonly hash: string;
  readonly file: BackupFile;
}

/** All that a directory has of one public key. */
export interface SavedKey {
  /** The public key as a KSK, with the most common algorithm for its kind of key. */
  readonly dnskey: Dnskey;
  readonly backups: readonly OpenedBackup[];
  /** One for each id that the key has had, the newest first. */
  readonly states: readonly SavedKeyState[];
}

/**
 * Skips, and reports, each file that cannot be read. `paths` may include state files. Those beside any path are read too.
 * @throws HsmError `ERR_INVALID_ARGUMENT` if no backup remains
 */
export async function readSavedKeys(
  paths: readonly string[],
  onRemark: OnRemark,
): Promise<SavedKey[]> {
  const backups: OpenedBackup[] = [];
  const dnskeys = new Map<string, Dnskey>();
  let fault: HsmError | undefined;
  for (const path of paths.filter((one) => !isStateFile(one))) {
    try {
      const bytes = await readSavedFile(path, "backup");
      const file = readBackupFile(bytes);
      dnskeys.getOrInsertComputed(file.publicKey, () => checkedDnskey(file));
      backups.push({ path, bytes, hash: backupHash(bytes), file });
    } catch (cause) {
      fault ??= wrapError("ERR_INVALID_ARGUMENT", path, cause);
      onRemark?.(`${path}: skipped: ${reasonOf(cause)}`);
    }
  }
  if (backups.length === 0)
    throw fault ?? new HsmError("ERR_INVALID_ARGUMENT", "specify at least one backup file");
  const states = await readStates(new Set(paths.map((path) => dirname(path))), onRemark);
  const statesOf = new Map(groupKeys(states, ({ publicKey }) => publicKey));
  const backupsOf = new Map(groupKeys(backups, ({ file }) => file.publicKey));
  const given = new Set(paths.filter(isStateFile).map(readKeyIdFromPath));
  const unsaved = groupKeys(states, ({ key }) => key).flatMap(([key, [newest]]) =>
    given.has(key) && newest?.state === "active" && !backupsOf.has(newest.publicKey)
      ? `${newest.label} (${key.slice(0, 8)})`
      : [],
  );
  if (unsaved.length > 0) {
    onRemark?.(
      `warning: these keys have a state file, but no backup among these files: ${listText(unsaved)}. Add the backup directories of the other clients and the auditor`,
    );
  }
  return Array.from(dnskeys, ([publicKey, dnskey]) => ({
    dnskey,
    backups: backupsOf.get(publicKey) ?? [],
    states: groupKeys(statesOf.get(publicKey) ?? [], ({ key }) => key).map(([, same]) =>
      same.reduce((newer, older) => mergeEarlier(newer, older)),
    ),
  }));
}

/** A second encoding of a public key would let a forged file take the place of the real one. */
function checkedDnskey(file: BackupFile): Dnskey {
  const key = readPublicKey(file);
  const isKnown = ["rsa", "ec", "ed25519"].includes(key.asymmetricKeyType ?? "");
  const canonical = createPublicKey({ key: key.export({ format: "jwk" }), format: "jwk" });
  const text = canonical.export({ format: "der", type: "spki" }).toString("base64url");
  if (isKnown && text === file.publicKey) return dnskeyOf(key, file.hashes);
  throw new HsmError("ERR_INVALID_ARGUMENT", "its public key is invalid");
}

async function readStates(
  directories: Iterable<string>,
  onRemark: OnRemark,
): Promise<SavedKeyState[]> {
  const states: SavedKeyState[] = [];
  for (const directory of directories) {
    const names = await readdir(directory).catch((error: unknown) => {
      onRemark?.(`${directory}: its state files were skipped: ${reasonOf(error)}`);
      return [];
    });
    for (const name of names.filter(isStateFile)) {
      const path = join(directory, name);
      try {
        states.push(await readKeyState(path));
      } catch (error) {
        onRemark?.(`${path}: skipped: ${reasonOf(error)}`);
      }
    }
  }
  return states.toSorted((a, b) => b.time.localeCompare(a.time));
}
