/**
 * @module Writes a new passphrase where a flag names a file for it. It overwrites nothing, because the file may be the only
 * copy of an earlier passphrase.
 */
import { constants, type Stats } from "node:fs";
import { stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import { HsmError } from "../base/errors.js";
import { open, requireMayWrite, truncate, unlink } from "../base/process/files.js";
import { resolvePath, statOf } from "../base/process/trust.js";
import { syncDirectory } from "./secret-file.js";

export type SavePassphrase = (passphrase: string) => Promise<void>;

/**
 * Checks `path`, and then runs `create`, which saves its passphrase once. Without a path, saving does nothing.
 * `opens` is the directory of what the passphrase decrypts.
 * If `create` fails, the passphrase is removed, so that the command can be repeated. It stays if `isInUse`.
 * @throws HsmError `ERR_CONFLICT` if the file has content, `ERR_INVALID_ARGUMENT`, `ERR_UNTRUSTED_FILE`
 */
export async function withPassphraseFile<T>(
  path: string | undefined,
  opens: string,
  create: (save: SavePassphrase) => Promise<T>,
  isInUse: () => boolean = () => false,
): Promise<T> {
  if (path === undefined) return await create(() => Promise.resolve());
  // Opening these again would fail for a socket, and would let later output overwrite the passphrase in a file.
  if (/^\/(dev\/stdout|(dev|proc\/self)\/fd\/1)$/.test(path))
    return await create(to(process.stdout));
  if (/^\/(dev\/stderr|(dev|proc\/self)\/fd\/2)$/.test(path))
    return await create(to(process.stderr));
  requireApart(path, opens);
  await requireUsable(path);
  let undo: (() => Promise<void>) | undefined;
  const save: SavePassphrase = async (passphrase) => {
    const entry = await requireUsable(path);
    // An empty file is replaced, because another user may own it or have it open.
    if (entry?.isFile() === true) await unlink(path);
    const isNew = entry?.isFile() ?? true;
    const file = await open(path, isNew ? "wx" : constants.O_WRONLY | constants.O_APPEND, 0o600);
    try {
      const opened = await file.stat();
      // A link may lead to another user's file. A descriptor is the caller's choice, also under sudo.
      if (!isNew && !/^\/(dev|proc\/self)\/fd\/\d+$/.test(path)) requirePrivate(path, opened);
      const isFile = opened.isFile();
      if (isFile) {
        undo = () => (entry === undefined ? unlink(path) : truncate(path, 0));
        // Removable media may refuse modes.
        await file.chmod(0o600).catch(() => undefined);
      }
      await file.writeFile(`${passphrase}\n`);
      if (isFile) await file.sync();
    } finally {
      await file.close();
    }
    if (isNew) await syncDirectory(dirname(path));
  };
  try {
    return await create(save);
  } catch (error) {
    if (!isInUse()) await undo?.().catch(() => undefined);
    throw error;
  }
}

function to(stream: NodeJS.WriteStream): SavePassphrase {
  return (passphrase) =>
    new Promise((resolve, reject) => {
      stream.write(`${passphrase}\n`, (error) => (error ? reject(error) : resolve()));
    });
}

function requireApart(path: string, opens: string): void {
  const { real, found } = resolvePath(path);
  // A device or a pipe stores nothing.
  if (found?.isFile() === false || real.startsWith("/proc/")) return;
  // Backups and etckeeper take /etc as a whole.
  const dir = join(resolvePath(opens).real, "/").replace(/^\/etc\/.*/, "/etc/");
  if (!real.startsWith(dir)) return;
  const text = `a copy of ${dir} would have both ${path} and what it opens: specify a file outside that directory`;
  throw new HsmError("ERR_INVALID_ARGUMENT", text);
}

/** Returns the directory entry, which may be a link. */
async function requireUsable(path: string): Promise<Stats | undefined> {
  requireMayWrite(path);
  const target = await stat(path).catch(() => undefined);
  if (target !== undefined && (target.isFile() ? target.size > 0 : target.isBlockDevice())) {
    const text = `${path} is not empty and was not overwritten, because it may hold a secret that you still need: specify a new file, or move this one away`;
    throw new HsmError("ERR_CONFLICT", text);
  }
  const entry = statOf(path);
  if (entry?.isFile() === false) requirePrivate(path, entry);
  return entry;
}

function requirePrivate(path: string, found: Stats): void {
  // In a user namespace, their owner is unknown.
  if (["/dev/tty", "/dev/null"].includes(path)) return;
  const isReadable = (found.isFile() || found.isFIFO()) && (found.mode & 0o044) !== 0;
  if (!isReadable && [0, process.geteuid?.()].includes(found.uid)) return;
  const text = `another user could read the passphrase from ${path}: specify a new file, or one of your own with mode 600`;
  throw new HsmError("ERR_UNTRUSTED_FILE", text);
}
