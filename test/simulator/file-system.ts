/** @module The part of node:fs/promises that nodes use, on simulated disks. A path is `/<machine>/<process>/<file>`. */
import { basename, dirname } from "node:path";
import type { Disk, Inode } from "./disk.js";

export const simulatedPath: RegExp = /^\/(\w+)\/(\d+)(\/.*)?$/;
const empty = Buffer.alloc(0);
const uid = process.geteuid?.() ?? 0;

export function dataDirOf(machine: string, processNumber: number): string {
  return `/${machine}/${processNumber}`;
}

export function fileSystem(diskOf: (machine: string) => Disk): Record<string, unknown> {
  const locate = (full: string): Place => {
    const [, machine = "", number = "", path = "/"] = simulatedPath.exec(full) ?? [];
    return new Place(diskOf(machine), Number(number), path);
  };
  const remove = (full: string, { force = false } = {}): Promise<void> => {
    const at = locate(full);
    return at.write(() => {
      if (!force) at.inode();
      at.disk.files.delete(at.path);
    });
  };
  return {
    // Directories always exist.
    mkdir: () => Promise.resolve(),
    realpath: (full: string) => Promise.resolve(full),
    stat(full: string) {
      // Only the size of a key log matters.
      const at = full.endsWith(".ndjson") ? locate(full) : undefined;
      return Promise.resolve(statsOf(at?.disk.files.get(at.path)?.bytes ?? empty));
    },
    open: (full: string, flags: string | number) => open(locate(full), flags),
    readdir(full: string, { withFileTypes = false } = {}) {
      const at = locate(full);
      return at.read(() =>
        [...at.disk.files.keys()]
          .filter((path) => path.startsWith(at.path) && dirname(path) === at.path)
          .map((path) => basename(path))
          .map((name) => (withFileTypes ? { name, isFile: () => true } : name)),
      );
    },
    readFile(full: string, encoding?: BufferEncoding) {
      const at = locate(full);
      return at.read(() => copyOf(at.inode().bytes, encoding));
    },
    // As on ext4, the data reaches the disk before a later rename does.
    writeFile(full: string | { writeFile(data: Buffer): Promise<void> }, data: string & Buffer[]) {
      if (typeof full !== "string") return full.writeFile(Buffer.concat(Array.from<Buffer>(data)));
      const [at, bytes] = [locate(full), Buffer.from(data)];
      return at.write(() => void at.disk.files.set(at.path, { bytes, synced: bytes }));
    },
    appendFile: async (full: string, data: string) =>
      await (await open(locate(full), "a")).appendFile(data),
    rename(from: string, to: string) {
      const at = locate(from);
      return at.write(() => {
        at.disk.files.set(locate(to).path, at.inode());
        at.disk.files.delete(at.path);
      });
    },
    unlink: remove,
    rm: remove,
  };
}

class Place {
  readonly disk: Disk;
  readonly path: string;
  readonly #process: number;

  constructor(disk: Disk, processNumber: number, path: string) {
    this.disk = disk;
    this.path = path;
    this.#process = processNumber;
  }

  inode(): Inode {
    const inode = this.disk.files.get(this.path);
    if (inode !== undefined) return inode;
    throw Object.assign(new Error(`ENOENT: ${this.path}`), { code: "ENOENT" });
  }

  read<T>(look: () => T): Promise<T> {
    return this.disk.read(this.#process, look);
  }

  write<T>(change: () => T): Promise<T> {
    return this.disk.write(this.#process, this.path, change);
  }
}

async function open(at: Place, flags: string | number) {
  const { disk, path } = at;
  const isCreating = ["wx", "a", "a+"].includes(String(flags));
  if (isCreating && !disk.files.has(path)) {
    await at.write(() => disk.files.set(path, { bytes: empty, synced: empty }));
  }
  // Only a directory is opened read-only and blocking.
  const inode = await at.read(() => (flags === 0 ? undefined : at.inode()));
  const change = (next: (bytes: Buffer) => Buffer): Promise<void> =>
    at.write(() => {
      if (inode !== undefined) inode.bytes = next(inode.bytes);
    });
  const append = (data: string | Uint8Array): Promise<void> =>
    change((bytes) => Buffer.concat([bytes, Buffer.from(data)]));
  const sync = (): Promise<void> =>
    at.write(() => {
      if (inode === undefined) disk.syncDirectory(path);
      else inode.synced = inode.bytes;
    });
  let cursor = 0;
  return {
    stat: () => at.read(() => statsOf(inode?.bytes ?? empty)),
    readFile: (encoding?: BufferEncoding) => at.read(() => copyOf(inode?.bytes ?? empty, encoding)),
    read: (into: Buffer, offset: number, length: number, position: number | null) =>
      at.read(() => {
        const from = position ?? cursor;
        const bytesRead = (inode?.bytes ?? empty).subarray(from, from + length).copy(into, offset);
        if (position === null) cursor += bytesRead;
        return { bytesRead };
      }),
    writeFile: append,
    appendFile: append,
    write: (data: Buffer, offset: number, length: number, position: number) =>
      change((bytes) =>
        Buffer.concat([
          bytes.subarray(0, position),
          data.subarray(offset, offset + length),
          bytes.subarray(position + length),
        ]),
      ),
    truncate: (length: number) => change((bytes) => bytes.subarray(0, length)),
    sync,
    datasync: sync,
    chmod: () => Promise.resolve(),
    close: () => Promise.resolve(),
    [Symbol.asyncDispose]: () => Promise.resolve(),
  };
}

function copyOf(bytes: Buffer, encoding?: BufferEncoding): Buffer | string {
  return encoding === undefined ? Buffer.from(bytes) : bytes.toString(encoding);
}

function statsOf({ length }: Buffer): object {
  const kind = { isFile: () => true, isDirectory: no, isCharacterDevice: no, isBlockDevice: no };
  return { mode: 0o600, uid, gid: uid, size: length, ...kind };
}

function no(): boolean {
  return false;
}
