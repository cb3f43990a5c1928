/**
 * @module Reads secret files only if no other user can read them, and writes them atomically: a crash leaves
 * the old file or the new one.
 */
import { constants, realpathSync, statSync, type Stats } from "node:fs";
/* oxlint-disable no-restricted-imports -- The exported functions apply the rule of base/process/files.ts. */
import {
  open,
  readdir,
  readFile,
  rename,
  stat,
  unlink,
  writeFile,
  type FileHandle,
} from "node:fs/promises";
/* oxlint-enable no-restricted-imports */
import { dirname, join } from "node:path";
import { codeOf, HsmError, reasonOf, withDetail, withPath, wrapError } from "../base/errors.js";
import { readOpenFile } from "../base/util/small-file.js";
import {
  byDirectoryOwner,
  orByRoot,
  renamed,
  requireMayWrite,
  byCaller,
} from "../base/process/files.js";
import { isServiceUser } from "../base/process/users.js";
import { draftTag, isOrphaned, removeOrphanedLockDrafts } from "./drafts.js";

/** Far above the largest secret, which is a key share. */
const maxSecretBytes = 1 << 20;

/**
 * The bytes of a file that only its owner may read.
 * @throws HsmError `ERR_INVALID_CONFIG` when it cannot be read, exceeds `maxBytes` or is no regular file, `ERR_UNTRUSTED_FILE` when its group
 * or others can read it, when it belongs to somebody other than this process or root, or when everybody
 * may write its directory.
 */
export async function readSecretFile(
  path: string,
  maxBytes: number = maxSecretBytes,
): Promise<Buffer> {
  // Non-blocking, so that opening a named pipe does not hang.
  await using file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK).catch(
    (cause: unknown) => {
      throw wrapError("ERR_INVALID_CONFIG", `cannot read ${path}`, cause);
    },
  );
  // Check the open file, so that it cannot be swapped between check and use.
  requireOwnersOnly(path, await file.stat());
  await requireSafeDirectory(dirname(path));
  return await readOpenFile(file, path, maxBytes).catch((cause: unknown) => {
    const text =
      cause instanceof HsmError ? cause.message : `cannot read ${path}: ${reasonOf(cause)}`;
    throw new HsmError("ERR_INVALID_CONFIG", text, { cause });
  });
}

/**
 * Checks secret files that will be read later, so that a process reports problems at start-up.
 * @throws HsmError `ERR_INVALID_CONFIG` for a missing file, `ERR_UNTRUSTED_FILE`
 */
export async function requireSecretFiles(paths: readonly string[]): Promise<void> {
  for (const path of paths) {
    const stats = orRefuse(`cannot read ${path}`, () => statSync(path));
    requireOwnersOnly(path, stats);
  }
  for (const directory of new Set(paths.map((path) => dirname(path)))) {
    await requireSafeDirectory(directory);
  }
}

/**
 * Checks the directory and its ancestors, because write access to a directory allows replacing anything below
 * it.
 * @throws HsmError `ERR_INVALID_CONFIG` if it is missing, `ERR_UNTRUSTED_FILE` if one is world-writable
 */
export async function requireSafeDirectory(
  directory: string,
  of: "files" | "a socket" = "files",
): Promise<void> {
  const real = orRefuse(`cannot access directory ${directory}`, () =>
    realpathSync.native(directory),
  );
  requireNotWorldWritable(directory, of);
  for (let above = dirname(real); ; above = dirname(above)) {
    requireNotWorldWritable(above, "files");
    if (above === dirname(above)) return;
  }
}

/** These checks are synchronous, because a call on another thread costs far more than the kernel's answer. */
function orRefuse<T>(what: string, look: () => T): T {
  try {
    return look();
  } catch (cause) {
    throw wrapError("ERR_INVALID_CONFIG", what, cause);
  }
}

function requireNotWorldWritable(directory: string, of: "files" | "a socket"): void {
  const { mode } = statSync(directory);
  // The sticky bit protects files, but not a socket: once its daemon removes it, any user can take the name.
  const isSticky = of === "files" && (mode & 0o1000) !== 0;
  if ((mode & 0o002) === 0 || isSticky) return;
  throw wrongMode(directory, "is world-writable", "o-w");
}

/** `change` is the argument of the chmod that corrects it. */
export function wrongMode(path: string, what: string, change: string): HsmError {
  const error = new HsmError("ERR_UNTRUSTED_FILE", `${path} ${what}; run: chmod ${change} ${path}`);
  return withDetail(error, { kind: "file-mode", path, fault: `${path} ${what}`, change });
}

export function wrongOwner(path: string, what: string, advice: string): HsmError {
  const fault = `${path} ${what}`;
  return withDetail(new HsmError("ERR_UNTRUSTED_FILE", fault + advice), {
    kind: "file-owner",
    path,
    fault,
  });
}

function requireOwnersOnly(path: string, stats: Stats): void {
  const { mode, uid } = stats;
  if (!stats.isFile()) throw new HsmError("ERR_INVALID_CONFIG", `${path} is not a regular file`);
  if ((mode & 0o077) !== 0) {
    const shown = (mode & 0o777).toString(8);
    throw wrongMode(
      path,
      `has mode ${shown}, which gives other users access to this secret`,
      "600",
    );
  }
  const self = process.geteuid?.() ?? uid;
  if (uid !== self && uid !== 0) {
    // No user may take a service's file away from it.
    const remedy =
      self === 0 || isServiceUser(uid)
        ? ", for example with runuser -u USER"
        : `, or change the owner with chown ${self} ${path}`;
    throw wrongOwner(
      path,
      `belongs to uid ${uid}, not to uid ${self}`,
      `: run this command as the file's owner${remedy}`,
    );
  }
}

type Content = Uint8Array | string | Iterable<Uint8Array>;

/** Writes `bytes` to `path` with mode 0600, atomically and durably. @throws as `writeFileDurably` */
export async function writeSecretFile(path: string, bytes: Content): Promise<void> {
  await writeFileDurably(path, bytes, 0o600);
}

/**
 * The one way to replace a file: writes `bytes` under another name, syncs, renames, and syncs the directory. Without
 * `mode`, the umask decides. In a service's directory, root lets the directory's owner write a public file.
 * @throws HsmError `ERR_UNTRUSTED_FILE` if root would write a private file there; what `node:fs` throws
 */
export function writeFileDurably(path: string, bytes: Content, mode?: number): Promise<void> {
  const isPrivate = mode !== undefined && (mode & 0o077) === 0;
  const write = (at: string): Promise<void> => replaceFile(at, bytes, mode);
  if (isPrivate) return byCaller(path, write);
  const isWhole = typeof bytes === "string" || bytes instanceof Uint8Array;
  const attempt = byDirectoryOwner(path, write);
  return isWhole ? orByRoot(attempt, { path, content: bytes, mode }) : attempt;
}

async function replaceFile(path: string, bytes: Content, mode: number | undefined): Promise<void> {
  const temporary = nameDraft(path);
  let file;
  try {
    file = await open(temporary, "wx", mode);
  } catch (error) {
    throw renamed(error, temporary, path);
  }
  try {
    // The umask may have restricted it. A chmod by path would follow a link that replaces the file.
    // Removable media may refuse modes. The file is then no more open than `mode`.
    if (mode !== undefined) await file.chmod(mode).catch(() => undefined);
    const isWhole = typeof bytes === "string" || bytes instanceof Uint8Array;
    await (isWhole ? file.writeFile(bytes) : writeFile(file, bytes));
    await file.sync();
    await rename(temporary, path);
  } catch (error) {
    // The draft may contain a secret. It is erased through its descriptor, because its name may be a link by now.
    // If the name is gone, the rename may have worked after all, as on NFS, so the content must stay.
    await unlink(temporary)
      .then(() => overwrite(file))
      .catch(() => undefined);
    throw withPath(renamed(error, temporary, path), path);
  } finally {
    await file.close();
  }
  await syncDirectory(dirname(path));
}

export function nameDraft(path: string): string {
  return `${path}.${draftTag()}.tmp`;
}

/**
 * Erases the temporary files that an interrupted `writeFileDurably` left, for the named or selected files, or for all. If
 * another process is still writing one of them, its write either fails or is complete.
 */
export async function eraseDrafts(
  directory: string,
  which: string | ((name: string, tag: string) => boolean) = () => true,
): Promise<void> {
  for (const entry of await readdir(directory, { withFileTypes: true })) {
    const [, of, tag = ""] = /^(.+)\.([0-9a-f]+)\.tmp$/.exec(entry.name) ?? [];
    if (of === undefined || !(typeof which === "string" ? of === which : which(of, tag))) continue;
    requireMayWrite(join(directory, entry.name));
    // In another user's directory, only unlink: through a link, that user could have any file overwritten.
    const isOwn = (await stat(directory)).uid === process.geteuid?.();
    const path = nameDraft(join(directory, of));
    try {
      // Under its old name, its writer could make it the file while it is being overwritten.
      await rename(join(directory, entry.name), path);
      await (isOwn && entry.isFile() ? eraseFile(path) : unlink(path));
    } catch (error) {
      if (!isMissing(error)) throw error;
    }
  }
}

/**
 * Erases the temporary files of processes that have ended, in a directory and in those directly below it. Other writers may
 * be at work there. Never fails, because no program reads such a file.
 */
export async function eraseOrphanedDrafts(directory: string): Promise<void> {
  const entries = await readdir(directory, { withFileTypes: true }).catch(() => []);
  const below = entries.filter((one) => one.isDirectory()).map(({ name }) => join(directory, name));
  for (const one of [directory, ...below]) {
    await eraseDrafts(one, (_, tag) => isOrphaned(tag)).catch(() => undefined);
    await removeOrphanedLockDrafts(one);
  }
}

/**
 * Overwrites a file with zeros and removes it. On flash storage the overwritten blocks may survive
 * below the file system; see docs/security/threat-model.md.
 */
export async function eraseFile(path: string): Promise<void> {
  requireMayWrite(path);
  const file = await open(path, "r+").catch(ignoreMissing);
  if (file === undefined) return;
  try {
    await overwrite(file);
  } finally {
    await file.close();
  }
  await unlink(path);
  await syncDirectory(dirname(path));
}

async function overwrite(file: FileHandle): Promise<void> {
  const { size } = await file.stat();
  await file.write(Buffer.alloc(size), 0, size, 0);
  await file.sync();
}

/** The bytes of a file, or undefined when there is none. */
export function readIfPresent(path: string): Promise<Buffer | undefined> {
  return readFile(path).catch(ignoreMissing);
}

/** The names in a directory. Empty if it does not exist. */
export async function listIfPresent(directory: string): Promise<string[]> {
  return (await readdir(directory).catch(ignoreMissing)) ?? [];
}

/** Makes names in a directory durable: a file that was created, renamed or removed. */
export async function syncDirectory(path: string): Promise<void> {
  await using directory = await open(path, constants.O_RDONLY);
  await directory.sync();
}

/** Whether `readSecretFile` failed because the file does not exist. */
export function isMissingSecret(error: unknown): boolean {
  return error instanceof HsmError && isMissing(error.cause);
}

/** For a `catch`: returns undefined if the file does not exist, and throws any other error. */
export function ignoreMissing(error: unknown): undefined {
  if (!isMissing(error)) throw error;
}

export function isMissing(error: unknown): boolean {
  return codeOf(error) === "ENOENT";
}
