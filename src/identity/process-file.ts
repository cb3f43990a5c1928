/**
 * @module Files that a process owns by keeping them locked, and that another process takes over after it
 * exits. Writes are not synced: they survive a process crash at once, but a power failure only after some
 * seconds.
 */
import { hash, randomBytes } from "node:crypto";
import { readdir, stat, type FileHandle } from "node:fs/promises";
import { join } from "node:path";
import { tryLock } from "../base/native/kernel.js";
import { open, rename, rm } from "../base/process/files.js";
import { isMissing, readIfPresent } from "./secret-file.js";

/** Keeps the handles reachable. Garbage collection would close them and release their locks. */
const held = new Set<FileHandle>();
const draftSuffix = ".new";

export class ProcessFile {
  readonly path: string;
  #file: FileHandle;
  #size: number;

  private constructor(path: string, file: FileHandle, size: number) {
    this.path = path;
    this.#file = file;
    this.#size = size;
    held.add(file);
  }

  /**
   * Creates `<name>.<random>` with `text`.
   * @throws a system error, or Error if locking is unavailable
   */
  static async create(directory: string, name: string, text: string): Promise<ProcessFile> {
    const path = join(directory, `${name}.${randomBytes(8).toString("hex")}`);
    return new ProcessFile(path, await writeLocked(path, text), Buffer.byteLength(text));
  }

  /** Takes over the files with this name whose processes have exited. */
  static async takeOver(directory: string, name: string): Promise<ProcessFile[]> {
    const taken: ProcessFile[] = [];
    for (const entry of await readdir(directory)) {
      const rest = entry.startsWith(`${name}.`) ? entry.slice(name.length + 1) : "";
      if (!/^[0-9a-f]{16}(\.new)?$/.test(rest)) continue;
      const path = join(directory, entry);
      const file = await lockIfAbandoned(path);
      if (file === undefined) continue;
      if (rest.endsWith(draftSuffix)) {
        // An unfinished draft.
        await rm(path, { force: true });
        await file.close();
      } else taken.push(new ProcessFile(path, file, (await file.stat()).size));
    }
    return taken;
  }

  get size(): number {
    return this.#size;
  }

  async read(): Promise<string> {
    const bytes = Buffer.alloc(this.#size);
    let at = 0;
    while (at < bytes.length) {
      const { bytesRead } = await this.#file.read(bytes, at, bytes.length - at, at);
      if (bytesRead === 0) break;
      at += bytesRead;
    }
    return bytes.toString("utf8", 0, at);
  }

  /** A failure may leave a partial write, which `replace` repairs. */
  async append(text: string): Promise<void> {
    // `appendFile` costs twice as much.
    let rest = Buffer.from(text);
    while (rest.length > 0) {
      const { bytesWritten } = await this.#file.write(rest);
      this.#size += bytesWritten;
      rest = rest.subarray(bytesWritten);
    }
  }

  /** Replaces the content atomically. */
  async replace(text: string): Promise<void> {
    if (text === "") {
      await this.#file.truncate(0);
    } else {
      const before = this.#file;
      this.#file = await writeLocked(this.path, text);
      held.add(this.#file);
      held.delete(before);
      await before.close();
    }
    this.#size = Buffer.byteLength(text);
  }

  /** Leaves the file for the next process, or removes it if it is empty. */
  async close(): Promise<void> {
    if (this.#size === 0) await rm(this.path, { force: true });
    held.delete(this.#file);
    await this.#file.close();
  }
}

/**
 * Eight hex digits that identify this machine in file names. If files are copied to another machine, their
 * locks no longer show whether their process is running.
 */
export async function machineTag(): Promise<string> {
  const id = await readIfPresent("/etc/machine-id").catch(() => undefined);
  return hash("sha256", id ?? "").slice(0, 8);
}

/** Locks the file before giving it its final name, so that no other process takes it for abandoned. */
async function writeLocked(path: string, text: string): Promise<FileHandle> {
  const draft = path + draftSuffix;
  const file = await open(draft, "ax+", 0o600);
  try {
    if (!(await tryLock(file.fd, "exclusive"))) throw new Error(`${draft} is locked`);
    await file.appendFile(text);
    await rename(draft, path);
    return file;
  } catch (error) {
    await file.close();
    await rm(draft, { force: true });
    throw error;
  }
}

/** Takes the lock of a file whose process has ended. Undefined if the file is locked, missing or owned by another user. */
async function lockIfAbandoned(path: string): Promise<FileHandle | undefined> {
  const file = await open(path, "r+").catch(() => undefined);
  if (file === undefined) return undefined;
  try {
    // Since it was opened, its owner may have replaced it, or another process may have taken it over.
    const isFree = await tryLock(file.fd, "exclusive");
    if (isFree && (await stat(path)).ino === (await file.stat()).ino) return file;
  } catch (error) {
    if (!isMissing(error)) {
      await file.close();
      throw error;
    }
  }
  await file.close();
  return undefined;
}
