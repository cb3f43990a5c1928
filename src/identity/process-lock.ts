/**
 * @module One process at a time: per data directory of a node (two that sign with one identity would
 * fork its hash chain, and everybody would call the node a liar), and per attempt at a PIN.
 *
 * The lock is a file `lock.<generation>` that its holder keeps open and locked (`flock`): the kernel knows
 * of that in every container, and ends it with the process. One that is released or whose holder is dead is
 * succeeded by the next generation. Creating a file that must not exist is atomic, so of several
 * successors one wins; nobody ever removes a file that might be held.
 *
 * It also names its holder, by which alone version 0.1.0 knows it, and is known: both heed each other in one
 * PID namespace.
 */
import { randomBytes } from "node:crypto";
import {
  link,
  open,
  readdir,
  readFile,
  rename,
  rm,
  unlink,
  type FileHandle,
} from "node:fs/promises";
import { join } from "node:path";
import { HsmError, reasonOf } from "../errors.js";
import { tryLock } from "../native/kernel.js";
import { isMissing } from "./secret-file.js";

export type Release = () => Promise<void>;

/** A file that nobody refers to is closed, and its lock gone. */
const held = new Set<FileHandle>();

/**
 * Takes the lock that is called `name`, until it is released or this process is dead.
 * @throws HsmError `ERR_CONFLICT` when a living process holds it, this one too; `ERR_INVALID_CONFIG` where
 *   nothing can be locked
 */
export async function lockDirectory(directory: string, name: string = "lock"): Promise<Release> {
  const holder = await describeProcess(process.pid);
  const draft = join(directory, `.lock-${randomBytes(6).toString("hex")}`);
  await writePublic(draft, `${holder}\n`);
  let file: FileHandle | undefined;
  try {
    // Before it has its name: whoever finds it there finds it locked.
    file = await open(draft, "r+");
    await lockFile(directory, file, "exclusive");
    const path = await succeed(directory, name, draft);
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

/** Whether a living process holds the lock, in whatever container. Changes nothing. @throws what `node:fs` throws */
export async function isLocked(directory: string, name: string = "lock"): Promise<boolean> {
  const [newest] = await generations(directory, name);
  try {
    if (newest !== undefined) await requireFree(directory, `${name}.${newest}`);
    return false;
  } catch (error) {
    if (error instanceof HsmError && error.code === "ERR_CONFLICT") return true;
    throw error;
  }
}

/** Makes `draft` the newest generation of a lock that nobody holds, and returns its path. */
async function succeed(directory: string, name: string, draft: string): Promise<string> {
  for (;;) {
    const [newest = 0, ...older] = await generations(directory, name);
    if (newest > 0) await requireFree(directory, `${name}.${newest}`);
    const mine = newest + 1;
    const path = join(directory, `${name}.${mine}`);
    if (!(await linkNew(draft, path))) continue;
    const [now, ...rest] = await generations(directory, name);
    if (now !== mine) {
      // Others came and went between the look and the link.
      await unlink(path);
      continue;
    }
    for (const old of new Set([...older, ...rest])) {
      await unlink(join(directory, `${name}.${old}`)).catch(() => undefined);
    }
    return path;
  }
}

/** The file stays, and with it the number: a successor that looked before this must not go back. */
async function release(path: string): Promise<void> {
  const draft = `${path}-${randomBytes(6).toString("hex")}`;
  await writePublic(draft, "");
  await rename(draft, path);
}

/** Nothing in it is secret, and another user's process must see who holds it. */
async function writePublic(path: string, text: string): Promise<void> {
  try {
    const file = await open(path, "wx");
    try {
      // By the descriptor, because the directory's owner could replace the path with a link.
      await file.chmod(0o644);
      await file.writeFile(text);
    } finally {
      await file.close();
    }
  } catch (error) {
    // On a full disk each try would leave an empty file.
    await rm(path, { force: true });
    throw error;
  }
}

/** Newest first. */
async function generations(directory: string, name: string): Promise<number[]> {
  return (await readdir(directory))
    .filter((file) => file.startsWith(`${name}.`))
    .map((file) => Number(/^\d{1,15}$/.exec(file.slice(name.length + 1))?.[0] ?? 0))
    .filter((generation) => generation > 0)
    .toSorted((a, b) => b - a);
}

async function requireFree(directory: string, name: string): Promise<void> {
  let file;
  try {
    file = await open(join(directory, name));
  } catch (error) {
    // Succeeded and removed meanwhile.
    if (isMissing(error)) return;
    throw error;
  }
  try {
    // Shared: who only looks is in no other's way.
    const isHeld = !(await lockFile(directory, file, "shared"));
    const holder = (await file.readFile("utf8")).trim();
    const [pid = ""] = holder.split(" ");
    const isHere = holder !== "" && holder === (await describeProcess(Number(pid)));
    if (!isHeld && !isHere) return;
    const where = isHere ? "" : " in another container or on another machine";
    throw new HsmError(
      "ERR_CONFLICT",
      `${directory} is in use by process ${pid}${where}: only one process may use it at a time`,
    );
  } finally {
    await file.close();
  }
}

async function lockFile(
  directory: string,
  { fd }: FileHandle,
  kind: "exclusive" | "shared",
): Promise<boolean> {
  try {
    return await tryLock(fd, kind);
  } catch (error) {
    throw new HsmError("ERR_INVALID_CONFIG", `cannot lock ${directory}: ${reasonOf(error)}`, {
      cause: error,
    });
  }
}

/**
 * Process id, start time and boot: a number that is in use again names another process. Empty when
 * there is no such process, or it is dead. Without /proc the number alone must do.
 */
async function describeProcess(pid: number): Promise<string> {
  try {
    process.kill(pid, 0);
  } catch (error) {
    // EPERM means that it lives and is somebody else's.
    if (!hasCode(error, "EPERM")) return "";
  }
  try {
    const stat = await readFile(`/proc/${pid}/stat`, "utf8");
    // The fields behind the command's closing parenthesis; the start time is number 22 of all.
    const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
    // Dead, but its parent has not looked yet (a zombie): it holds nothing any more.
    if (fields[0] === "Z" || fields[0] === "X") return "";
    const started = fields[19] ?? "";
    const boot = await readFile("/proc/sys/kernel/random/boot_id", "utf8");
    return `${pid} ${started} ${boot.trim()}`;
  } catch {
    return String(pid);
  }
}

/** Links `draft` to `path`; false when that exists. The file is complete from its first instant. */
async function linkNew(draft: string, path: string): Promise<boolean> {
  try {
    await link(draft, path);
    return true;
  } catch (error) {
    if (hasCode(error, "EEXIST")) return false;
    throw error;
  }
}

function hasCode(error: unknown, code: string): boolean {
  return error instanceof Error && "code" in error && error.code === code;
}
