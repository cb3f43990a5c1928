/**
 * @module The functions of node:fs that change files, with one rule added: root changes nothing in or below a directory
 * that a service's user can modify. That user could place a link there, which leads root to any other file. The linter
 * keeps the rest of the code from importing the originals.
 *
 * The functions are not `async`, so that they add no turn of the event loop to the original's.
 */
/* oxlint-disable no-restricted-imports -- This module wraps them. */
import * as sync from "node:fs";
import * as files from "node:fs/promises";
/* oxlint-enable no-restricted-imports */
import { basename, dirname, join } from "node:path";
import { codeOf, HsmError, withPath } from "../errors.js";
import { hasService, namesOf, resolvePath } from "./trust.js";
import { asOwner, userWith } from "./users.js";

const { O_CREAT, O_DIRECTORY, O_RDONLY, O_RDWR, O_TRUNC, O_WRONLY } = sync.constants;

const descriptors = "/proc/self/fd/";
let isDelegating = false;
/** Delegations change the user of the whole process, so they take turns. */
let lastDelegation: Promise<unknown> = Promise.resolve();

/** Whether this process is root, and a service's user can decide which file the path names. */
function isBarred(path: string): boolean {
  // While root writes as a directory's owner, its other tasks have that user's id, and may continue as root.
  const isRoot = process.geteuid?.() === 0 || (isDelegating && !path.startsWith(descriptors));
  return isRoot && hasService(resolvePath(path).controllers);
}

function refusal(path: string): HsmError {
  const users = resolvePath(path).controllers.filter((uid) => hasService([uid]));
  return new HsmError(
    "ERR_UNTRUSTED_FILE",
    `root does not write to ${path}, because ${namesOf(users)} can modify a directory on that path (namei -l lists them). Choose another directory, give it to root with chown, or run this command as its owner, for example with runuser -u USER`,
  );
}

/** Applies the rule, for code that needs synchronous functions. @throws HsmError `ERR_UNTRUSTED_FILE` */
export function requireMayWrite(path: string): void {
  if (isBarred(path)) throw refusal(path);
}

function guarded<T>(paths: readonly string[], change: () => Promise<T>): Promise<T> {
  const barred = paths.find(isBarred);
  return barred === undefined ? change() : Promise.reject(refusal(barred));
}

/** Runs `write` unless the rule bars it. Rejects with HsmError `ERR_UNTRUSTED_FILE`. */
export function byCaller(path: string, write: (path: string) => Promise<void>): Promise<void> {
  return guarded([path], () => write(path));
}

/**
 * Where the rule bars root, the owner of the file's directory runs `write` instead. `write` gets a path through the open
 * directory, which nobody can redirect, and which works even if the owner cannot enter the directories above.
 * Not for secrets, because the service would get them.
 * @throws HsmError `ERR_UNTRUSTED_FILE` if the way to the directory has a link that a service could have placed
 */
export function byDirectoryOwner(
  path: string,
  write: (path: string) => Promise<void>,
): Promise<void> {
  if (!isBarred(path)) return write(path);
  const done = lastDelegation.then(() => delegate(path, write));
  lastDelegation = done.catch(() => undefined);
  return done;
}

/** As `byDirectoryOwner`, whatever the rule says at this moment. Calls must not overlap. */
export async function delegate(
  path: string,
  write: (path: string) => Promise<void>,
): Promise<void> {
  const { real, linkControllers } = resolvePath(dirname(path));
  if (hasService(linkControllers)) throw refusal(path);
  const directory = await files.open(real, O_RDONLY | O_DIRECTORY);
  const opened = `${descriptors}${directory.fd}`;
  try {
    // A link may have appeared since the check.
    if ((await files.readlink(opened)) !== real) throw refusal(path);
    const { uid, gid } = await directory.stat();
    isDelegating = true;
    await asOwner(userWith(uid, gid), () => write(join(opened, basename(path))));
  } catch (error) {
    throw renamed(error, opened, dirname(path));
  } finally {
    isDelegating = false;
    await directory.close();
  }
}

/** The replacement of a public file or, without `content`, its removal. */
export interface PublicChange {
  readonly path: string;
  readonly content?: string | Uint8Array | undefined;
  /** Without one, the umask decides. */
  readonly mode?: number | undefined;
}

/** Returns undefined for a file that root has not named. */
type RootWriter = (change: PublicChange) => Promise<void> | undefined;
let rootWriter: RootWriter | undefined;

/** For a command that root has started, and that goes on as a service's user. */
export function setRootWriter(writer: RootWriter): void {
  rootWriter = writer;
}

/** If this user is denied the change, root may still make it. */
export function orByRoot(attempt: Promise<void>, change: PublicChange): Promise<void> {
  if (rootWriter === undefined) return attempt;
  return attempt.catch(
    (error: unknown) =>
      (codeOf(error) === "EACCES" ? rootWriter?.(change) : undefined) ?? Promise.reject(error),
  );
}

/** Makes an error name the path that the user knows, instead of an internal one. */
export function renamed(error: unknown, internal: string, known: string): unknown {
  if (!(error instanceof Error)) return error;
  error.message = error.message.replaceAll(internal, () => known);
  if ("path" in error) error.path = String(error.path).replace(internal, () => known);
  return error;
}

/** Writes in place, so the path may also be a device or a pipe. */
export function writeFile(
  path: string,
  data: string | Uint8Array,
  options?: Parameters<typeof files.writeFile>[2],
): Promise<void> {
  const write = (at: string): Promise<void> =>
    files
      .writeFile(at, data, options)
      .catch((error: unknown) => Promise.reject(withPath(error, at)));
  const attempt = byDirectoryOwner(path, (at) => byCaller(at, write));
  return options === undefined ? orByRoot(attempt, { path, content: data }) : attempt;
}

export function appendFile(path: string, text: string): Promise<void> {
  return guarded([path], () => files.appendFile(path, text));
}

export function open(
  path: string,
  flags: string | number = "r",
  mode?: number,
): Promise<files.FileHandle> {
  const writes =
    typeof flags === "string"
      ? flags !== "r"
      : (flags & (O_WRONLY | O_RDWR | O_CREAT | O_TRUNC)) !== 0;
  return guarded(writes ? [path] : [], () => files.open(path, flags, mode));
}

export function createWriteStream(
  path: string,
  options: { flags?: string; flush: boolean },
): sync.WriteStream {
  requireMayWrite(path);
  return sync.createWriteStream(path, options);
}

/** Returns the first directory that it has created, if `recursive` is set. */
export function mkdir(
  path: string,
  options: sync.MakeDirectoryOptions = {},
): Promise<string | undefined> {
  if (!isBarred(path)) return files.mkdir(path, options);
  const isDone = options.recursive === true && resolvePath(path).found?.isDirectory() === true;
  return isDone ? Promise.resolve(undefined) : Promise.reject(refusal(path));
}

export function rename(from: string, to: string): Promise<void> {
  return guarded([from, to], () => files.rename(from, to));
}

export function link(from: string, to: string): Promise<void> {
  return guarded([from, to], () => files.link(from, to));
}

export function unlink(path: string): Promise<void> {
  return guarded([path], () => files.unlink(path));
}

export function rm(path: string, options?: sync.RmOptions): Promise<void> {
  // A recursive removal also changes the directory itself, which shows only for a path inside it.
  const changed = options?.recursive === true ? [path, join(path, "*")] : [path];
  return guarded(changed, () => files.rm(path, options));
}

/** Removes a file that `byDirectoryOwner` has written, if it exists. */
export function removePublicFile(path: string): Promise<void> {
  return orByRoot(
    byDirectoryOwner(path, (at) => rm(at, { force: true })),
    { path },
  );
}

export function truncate(path: string, length: number): Promise<void> {
  return guarded([path], () => files.truncate(path, length));
}

export function chmod(path: string, mode: number): Promise<void> {
  return guarded([path], () => files.chmod(path, mode));
}

export function chown(path: string, uid: number, gid: number): Promise<void> {
  return guarded([path], () => files.chown(path, uid, gid));
}
