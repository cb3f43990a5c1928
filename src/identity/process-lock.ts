/**
 * @module Exclusive locks between processes, for PIN attempts and for a node's data directory. Two processes
 * with one identity would fork the node's hash chain, which counts as misbehaviour.
 *
 * The lock is a file `lock.<generation>` that its holder keeps open under `flock`, which works across
 * containers and ends with the process. A released or abandoned lock is succeeded by the next generation.
 * Exclusive creation is atomic, so exactly one successor wins. A file that might be held is never removed.
 *
 * The file also names its holder, for the message to a second process.
 */
import { readdir, readFile, type FileHandle } from "node:fs/promises";
import { dirname, join } from "node:path";
import { codeOf, hasCode, HsmError, withDetail, wrapError } from "../base/errors.js";
import { tryLock } from "../base/native/kernel.js";
import { link, open, rename, rm, unlink } from "../base/process/files.js";
import { readProcessStat } from "../base/process/proc-stat.js";
import { nameLockDraft, removeOrphanedLockDrafts } from "./drafts.js";
import { ignoreMissing } from "./secret-file.js";

export type Release = () => Promise<void>;

/** Keeps the handles reachable. Garbage collection would close them and release their locks. */
const held = new Set<FileHandle>();

/**
 * Holds the lock `name` until it is released or this process exits.
 * @throws HsmError `ERR_CONFLICT` if a running process holds it, including this one; `ERR_INVALID_CONFIG` if
 * locking is unavailable
 */
export async function lockDirectory(directory: string, name: string = "lock"): Promise<Release> {
  const holder = await describeProcess(process.pid);
  await removeOrphanedLockDrafts(directory);
  const draft = nameLockDraft(directory);
  await writePublic(draft, `${holder}\n`);
  let file: FileHandle | undefined;
  try {
    // Lock the file before it gets its final name, so that it is never seen unlocked.
    file = await open(draft, "r+");
    await lockFile(directory, file, "exclusive");
    const path = await takeNextGeneration(directory, name, draft);
    const mine = file;
    held.add(mine);
    return async () => {
      await release(path);
      held.delete(mine);
      await mine.close();
    };
  } catch (error) {
    await file?.close();
    throw error;
  } finally {
    await unlink(draft);
  }
}

/**
 * Whether a running process in any container holds the lock. Changes nothing.
 * @throws what `node:fs` throws
 */
export async function isLocked(directory: string, name: string = "lock"): Promise<boolean> {
  const [newest] = await listGenerations(directory, name);
  try {
    if (newest !== undefined) await requireFree(directory, `${name}.${newest}`);
    return false;
  } catch (error) {
    if (hasCode(error, "ERR_CONFLICT")) return true;
    throw error;
  }
}

/** Makes `draft` the newest generation of a lock that nobody holds, and returns its path. */
async function takeNextGeneration(directory: string, name: string, draft: string): Promise<string> {
  for (;;) {
    const [newest = 0, ...older] = await listGenerations(directory, name);
    if (newest > 0) await requireFree(directory, `${name}.${newest}`);
    const mine = newest + 1;
    const path = join(directory, `${name}.${mine}`);
    if (!(await linkNew(draft, path))) continue;
    const [now, ...rest] = await listGenerations(directory, name);
    if (now !== mine) {
      // Other processes took and released the lock between the listing and the link.
      await unlink(path);
      continue;
    }
    for (const old of new Set([...older, ...rest])) {
      await unlink(join(directory, `${name}.${old}`)).catch(() => undefined);
    }
    return path;
  }
}

/** Keeps the file, so that a successor with a stale listing cannot reuse its generation. */
async function release(path: string): Promise<void> {
  const draft = nameLockDraft(dirname(path));
  await writePublic(draft, "");
  await rename(draft, path);
}

/** World-readable: the file has no secrets, and other users' processes must see who holds the lock. */
async function writePublic(path: string, text: string): Promise<void> {
  try {
    await using file = await open(path, "wx");
    // By the descriptor, because the directory's owner could replace the path with a link.
    await file.chmod(0o644);
    await file.writeFile(text);
  } catch (error) {
    // On a full disk each try would leave an empty file.
    await rm(path, { force: true });
    throw error;
  }
}

/** Newest first. */
async function listGenerations(directory: string, name: string): Promise<number[]> {
  return (await readdir(directory))
    .filter((file) => file.startsWith(`${name}.`))
    .map((file) => Number(/^\d{1,15}$/.exec(file.slice(name.length + 1))?.[0] ?? 0))
    .filter((generation) => generation > 0)
    .toSorted((a, b) => b - a);
}

async function requireFree(directory: string, name: string): Promise<void> {
  await using file = await open(join(directory, name)).catch(ignoreMissing);
  // Succeeded and removed meanwhile.
  if (file === undefined) return;
  // A shared lock, so that concurrent checks do not conflict.
  const isHeld = !(await lockFile(directory, file, "shared"));
  const holder = (await file.readFile("utf8")).trim();
  const [pid = ""] = holder.split(" ");
  const isHere = holder !== "" && holder === (await describeProcess(Number(pid)));
  if (!isHeld && !isHere) return;
  const where = isHere ? "" : " in another container or on another machine";
  const text = `${directory} is in use by process ${pid}${where}: only one process may use it at a time`;
  throw withDetail(new HsmError("ERR_CONFLICT", text), { kind: "already-running" });
}

async function lockFile(
  directory: string,
  { fd }: FileHandle,
  kind: "exclusive" | "shared",
): Promise<boolean> {
  try {
    return await tryLock(fd, kind);
  } catch (error) {
    throw wrapError("ERR_INVALID_CONFIG", `cannot lock ${directory}`, error);
  }
}

/**
 * Identifies a process by pid, start time and boot id, so that a reused pid does not match. Empty if the
 * process is not running. Without /proc, only the pid is used.
 */
async function describeProcess(pid: number): Promise<string> {
  try {
    process.kill(pid, 0);
  } catch (error) {
    // EPERM means that the process exists and belongs to another user.
    if (codeOf(error) !== "EPERM") return "";
  }
  const stat = await readProcessStat(pid);
  // A zombie holds no locks.
  if (stat?.isZombie === true) return "";
  const boot = await readFile("/proc/sys/kernel/random/boot_id", "utf8").catch(() => undefined);
  return stat && boot ? `${pid} ${stat.startTicks} ${boot.trim()}` : String(pid);
}

/** Links `draft` to `path`; false when that exists. The file is complete from its first instant. */
async function linkNew(draft: string, path: string): Promise<boolean> {
  try {
    await link(draft, path);
    return true;
  } catch (error) {
    if (codeOf(error) === "EEXIST") return false;
    throw error;
  }
}
