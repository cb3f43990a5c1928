/** @module Reads backup files with the state files beside them, and chooses each key's current backup without a cluster. */
import { createPublicKey } from "node:crypto";
import { readdir } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { Dnskey } from "../dns/dnskey.js";
import { HsmError, reasonOf } from "../errors.js";
import { dnskeyOf } from "../keys/public-key.js";
import { groupKeys } from "../util/key-groups.js";
import { backupHash, publicKeyIn } from "./backup.js";
import { readBackupFile, type BackupFile } from "./joint-backup.js";
import { readKeyState, type KeyState } from "./key-state.js";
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
  /** As a KSK, with the most common algorithm for its kind of key. */
  readonly dnskey: Dnskey;
  readonly backups: readonly OpenedBackup[];
  /** One for each id that the key has had, the newest first. */
  readonly states: readonly KeyState[];
}

/**
 * Skips, and reports, each file that cannot be read.
 * @throws HsmError `ERR_INVALID_ARGUMENT` if no backup remains
 */
export async function readSavedKeys(
  paths: readonly string[],
  onRemark: OnRemark,
): Promise<SavedKey[]> {
  const backups: OpenedBackup[] = [];
  const dnskeys = new Map<string, Dnskey>();
  let fault: HsmError | undefined;
  for (const path of paths) {
    try {
      const bytes = await readSavedFile(path, "backup");
      const file = readBackupFile(bytes);
      const dnskey = dnskeys.get(file.publicKey) ?? checkedDnskey(file);
      dnskeys.set(file.publicKey, dnskey);
      backups.push({ path, bytes, hash: backupHash(bytes), file });
    } catch (cause) {
      fault ??= new HsmError("ERR_INVALID_ARGUMENT", `${path}: ${reasonOf(cause)}`, { cause });
      onRemark?.(`${path}: skipped: ${reasonOf(cause)}`);
    }
  }
  if (backups.length === 0)
    throw fault ?? new HsmError("ERR_INVALID_ARGUMENT", "specify at least one backup file");
  const states = await readStates(new Set(paths.map((path) => dirname(path))), onRemark);
  const statesOf = new Map(groupKeys(states, ({ publicKey }) => publicKey));
  const backupsOf = new Map(groupKeys(backups, ({ file }) => file.publicKey));
  return Array.from(dnskeys, ([publicKey, dnskey]) => ({
    dnskey,
    backups: backupsOf.get(publicKey) ?? [],
    states: distinct(statesOf.get(publicKey) ?? [], ({ key }) => key),
  }));
}

/** A second encoding of a public key would let a forged file take the place of the real one. */
function checkedDnskey(file: BackupFile): Dnskey {
  const key = publicKeyIn(file);
  const isKnown = ["rsa", "ec", "ed25519"].includes(key.asymmetricKeyType ?? "");
  const canonical = createPublicKey({ key: key.export({ format: "jwk" }), format: "jwk" });
  const text = canonical.export({ format: "der", type: "spki" }).toString("base64url");
  if (isKnown && text === file.publicKey) return dnskeyOf(key, file.hashes);
  throw new HsmError("ERR_INVALID_ARGUMENT", "its public key is invalid");
}

async function readStates(directories: Iterable<string>, onRemark: OnRemark): Promise<KeyState[]> {
  const states: KeyState[] = [];
  for (const directory of directories) {
    const names = await readdir(directory).catch(() => []);
    for (const name of names.filter((one) => /^[0-9a-f]{32}\.state$/i.test(one))) {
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

function distinct<T>(items: readonly T[], nameOf: (item: T) => string): T[] {
  return groupKeys(items, nameOf).flatMap(([, same]) => same.slice(0, 1));
}

/**
 * The state that describes the key best. A key that was restored under a new id has several, and any client can claim
 * another key's backup for a key of its own. So the id and the token in the backups come first.
 */
export function presentState({ backups, states }: SavedKey): KeyState | undefined {
  const rank = ({ key, token, state }: KeyState): number =>
    4 * Number(state === "active") +
    2 * Number(backups.some(({ file }) => file.key === key)) +
    Number(backups.some(({ file }) => file.token === token));
  return states.toSorted((a, b) => rank(b) - rank(a))[0];
}

/**
 * The newest of a key's backups. `recorded` has the hashes of its genuine ones, the newest last. Anybody can write a
 * file with a later date, so those come first.
 */
export function currentBackup(
  backups: readonly OpenedBackup[],
  recorded: readonly string[],
  onRemark: OnRemark,
): OpenedBackup {
  const rank = ({ hash }: OpenedBackup): number => recorded.lastIndexOf(hash);
  const [best, ...rest] = distinct(backups, ({ hash }) => hash).toSorted(
    (a, b) =>
      rank(b) - rank(a) ||
      (a.file.key === b.file.key ? b.file.epoch - a.file.epoch : 0) ||
      b.file.time.localeCompare(a.file.time),
  );
  if (best === undefined) throw new TypeError("a key has no backup");
  for (const one of rest) {
    const isUnrecorded = rank(best) >= 0 && rank(one) < 0 && one.file.time > best.file.time;
    onRemark?.(
      isUnrecorded
        ? `${one.path}: skipped: this backup of key ${one.file.label} is not recorded. To use it, specify the file`
        : `${one.path}: skipped: a newer backup exists, ${best.path}`,
    );
  }
  if (rank(best) < recorded.length - 1) {
    onRemark?.(
      `warning: ${best.path} is not the newest recorded backup of key ${best.file.label}, whose hash starts with ${recorded.at(-1)?.slice(0, 16)}. Its custodians may have destroyed their key files`,
    );
  }
  return best;
}

/** The files that the user has named take precedence over those that only share a directory. */
export function preferNamed<T extends Pick<OpenedBackup, "path">>(
  backups: readonly T[],
  named: ReadonlySet<string>,
): readonly T[] {
  const own = backups.filter(({ path }) => named.has(path));
  return own.length > 0 ? own : backups;
}
