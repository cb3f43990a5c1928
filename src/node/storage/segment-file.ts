/**
 * @module The journal file that is being written. It is preallocated with spaces, so that a write does not
 * change its size and needs one disk access instead of a file system commit. That matters because every answer
 * waits for a write. A torn write is detectable: a line starts with a space, or contains a whole sector of
 * spaces.
 */
import { constants } from "node:fs";
import { open, type FileHandle } from "node:fs/promises";
import { writeAll } from "./write-all.js";

/** O_DSYNC makes each write durable in one system call instead of two. */
const durably = constants.O_WRONLY | constants.O_DSYNC;
const filler = 32;
const newline = 10;
const chunk = Buffer.alloc(256 << 10, filler);
/** No line has this many consecutive spaces, and no disk tears a write into smaller units. */
const sector = Buffer.alloc(512, filler);
/** Preallocation does not pay off for fewer writes. */
const appendsBeforeFilling = 16;

export class SegmentFile {
  readonly path: string;
  readonly #file: FileHandle;
  #size: number;
  /** The file is written or preallocated up to this offset. */
  #filled: number;
  #filling: Promise<void> | undefined;
  #appends = 0;

  private constructor(path: string, file: FileHandle, size: number) {
    this.path = path;
    this.#file = file;
    this.#size = size;
    this.#filled = size;
  }

  /** @throws the system's error if the file exists */
  static async create(path: string): Promise<SegmentFile> {
    const file = await open(path, durably | constants.O_CREAT | constants.O_EXCL, 0o600);
    return new SegmentFile(path, file, 0);
  }

  /** Opens the file for appending. Call `cutUnfinished` first. */
  static async open(path: string): Promise<SegmentFile> {
    const file = await open(path, durably);
    return new SegmentFile(path, file, (await file.stat()).size);
  }

  /** Bytes that are on disk. */
  get size(): number {
    return this.#size;
  }

  /** Resolves with the offset of the bytes once they are durable. Calls must not overlap. */
  async append(bytes: Uint8Array): Promise<number> {
    // A preallocation in progress must not overwrite these bytes.
    if (this.#size + bytes.length > this.#filled) await this.#filling;
    const offset = this.#size;
    await writeAll(this.#file, bytes, offset);
    this.#size += bytes.length;
    this.#filled = Math.max(this.#filled, this.#size);
    this.#appends += 1;
    if (this.#appends >= appendsBeforeFilling) this.#startFilling();
    return offset;
  }

  /** Truncates the preallocated space, so that only complete lines remain. */
  async close(): Promise<void> {
    await this.#filling;
    try {
      await this.#file.truncate(this.#size);
      await this.#file.sync();
    } finally {
      await this.#file.close();
    }
  }

  #startFilling(): void {
    if (this.#filling !== undefined || this.#filled - this.#size > chunk.length / 2) return;
    this.#filling = this.#fill().finally(() => {
      this.#filling = undefined;
    });
  }

  async #fill(): Promise<void> {
    try {
      await writeAll(this.#file, chunk, this.#filled);
      this.#filled += chunk.length;
    } catch {
      // If the disk is full, the next append reports it.
    }
  }
}

/**
 * The offset at which the complete lines end. Anything after it was never published, because a message is
 * published only once its whole line is on disk.
 */
export function endOfLines(bytes: Buffer): number {
  const hole = bytes.indexOf(sector);
  for (let from = 0; ;) {
    const to = bytes.indexOf(newline, from);
    if (to < 0 || bytes[from] === filler || (hole >= from && hole < to)) return from;
    from = to + 1;
  }
}

/** Truncates what a crash left after the complete lines. Returns how many message bytes were removed. */
export async function cutUnfinished(path: string): Promise<number> {
  const file = await open(path, "r+");
  try {
    const bytes = await file.readFile();
    const end = endOfLines(bytes);
    if (end === bytes.length) return 0;
    await file.truncate(end);
    await file.sync();
    return bytes.subarray(end).filter((byte) => byte !== filler).length;
  } finally {
    await file.close();
  }
}
