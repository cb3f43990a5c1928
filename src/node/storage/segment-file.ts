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
/** Every start scans the newest file. Reusing one buffer costs less than allocating memory for the whole file. */
export const scanBytes: number = 1 << 20;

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
export async function endOfLines(path: string): Promise<number> {
  const file = await open(path, "r");
  try {
    const buffer = Buffer.allocUnsafeSlow(scanBytes);
    let end = 0;
    // The pieces overlap, so that every sign of a torn write lies wholly within one of them.
    for (let offset = 0; ;) {
      const { bytesRead } = await file.read(buffer, 0, buffer.length, offset);
      const bytes = buffer.subarray(0, bytesRead);
      const torn = offset === 0 && bytes[0] === filler ? 0 : firstTear(bytes);
      const last = bytes.subarray(0, torn).lastIndexOf(newline);
      if (last >= 0) end = offset + last + 1;
      if (torn < bytesRead || bytesRead <= sector.length) return end;
      offset += bytesRead - sector.length;
    }
  } finally {
    await file.close();
  }
}

/** An offset in the first torn line, or the length if there is none. */
function firstTear(bytes: Buffer): number {
  const blankStart = bytes.indexOf("\n ");
  const limit = blankStart < 0 ? bytes.length : blankStart + 1;
  // A sector of spaces covers one of these offsets. Probing them is much faster than a search of all bytes.
  const step = sector.length;
  for (let at = 0; at < limit; at += step) {
    if (bytes[at] !== filler) continue;
    const from = Math.max(0, at - step);
    const hole = bytes.subarray(from, at + step).indexOf(sector);
    if (hole >= 0) return from + hole;
  }
  return limit;
}

/** Truncates what a crash left after the complete lines. Returns how many message bytes were removed. */
export async function cutUnfinished(path: string): Promise<number> {
  const end = await endOfLines(path);
  const file = await open(path, "r+");
  try {
    const rest = Buffer.alloc((await file.stat()).size - end, filler);
    if (rest.length === 0) return 0;
    await file.read(rest, 0, rest.length, end);
    await file.truncate(end);
    await file.sync();
    return rest.filter((byte) => byte !== filler).length;
  } finally {
    await file.close();
  }
}
