/**
 * @module Files that belong to one process each, as long as it lives: it keeps its file locked. What a dead one left
 * another takes over. Written, not synced: the bytes outlast the process at once, and the machine some seconds later.
 */
import { createHash, randomBytes } from "node:crypto";
import { open, readdir, rename, rm, stat, type FileHandle } from "node:fs/promises";
import { join } from "node:path";
import { tryLock } from "../native/kernel.js";
import { isMissing, readIfPresent } from "./secret-file.js";

/** A file that nobody refers to is closed, and its lock gone. */
const held = new Set<FileHandle>();
const draftEnd = ".new";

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

  /** `<name>.<random>`, with `text`. @throws the system's error, or Error where nothing can be locked */
  static async create(directory: string, name: string, text: string): Promise<ProcessFile> {
    const path = join(directory, `${name}.${randomBytes(8).toString("hex")}`);
    return new ProcessFile(path, await writeLocked(path, text), Buffer.byteLength(text));
  }

  /** The files of that name whose processes are dead; they are this process's now. */
  static async takeOver(directory: string, name: string): Promise<ProcessFile[]> {
    const taken: ProcessFile[] = [];
    for (const entry of await readdir(directory)) {
      const rest = entry.startsWith(`${name}.`) ? entry.slice(name.length + 1) : "";
      if (!/^[0-9a-f]{16}(\.new)?$/.test(rest)) continue;
      const path = join(directory, entry);
      const file = await lockFree(path);
      if (file === undefined) continue;
      if (rest.endsWith(draftEnd)) {
        // It never became the file.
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

  /** When it fails, a part may be there: `replace` mends that. */
  async append(text: string): Promise<void> {
    await this.#file.appendFile(text);
    this.#size += Buffer.byteLength(text);
  }

  /** Another content, whole or not at all. */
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

  /** Leaves it to whoever comes next; removes it when there is nothing in it. */
  async close(): Promise<void> {
    if (this.#size === 0) await rm(this.path, { force: true });
    held.delete(this.#file);
    await this.#file.close();
  }
}

/**
 * Eight digits of this machine, for the names of files. A lock says nothing of a process whose files were copied to
 * another one.
 */
export async function machineTag(): Promise<string> {
  const id = await readIfPresent("/etc/machine-id").catch(() => undefined);
  return createHash("sha256")
    .update(id ?? "")
    .digest("hex")
    .slice(0, 8);
}

/** It has its name only once it is locked: nobody may take it for a dead one's. */
async function writeLocked(path: string, text: string): Promise<FileHandle> {
  const draft = path + draftEnd;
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

/** Undefined for one that is held, gone, or somebody else's. */
async function lockFree(path: string): Promise<FileHandle | undefined> {
  let file;
  try {
    file = await open(path, "r+");
  } catch {
    return undefined;
  }
  try {
    // Its process may have put another in its place, or another process have taken it over, since it was opened.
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
