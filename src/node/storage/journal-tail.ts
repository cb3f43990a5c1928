/**
 * @module Reads the journal backwards in chunks. The cost depends on how far back the reader goes and which
 * chunks it parses, not on the size of the files.
 */
import { open } from "node:fs/promises";
import type { StreamName } from "../../streams/wire/subjects.js";
import {
  beginningOf,
  continues,
  damaged,
  ForeignLine,
  listSegments,
  parseLine,
  type WrittenEntry,
} from "../../streams/files/journal-segments.js";

const newline = 10;
/** A start parses the newest chunks completely and only searches the others, so the chunks grow. */
const firstChunkBytes = 32 << 10;
const chunkBytes = 256 << 10;
/** The field as it appears in a line, whose payload is JSON within JSON. */
const timeField = Buffer.from(String.raw`\"time\":\"`);

/** Where a reader starts. The writer may already have appended more. */
export interface JournalEnd {
  readonly path: string;
  readonly size: number;
}

/** Whole lines of a file, and where they begin. */
interface Lines {
  readonly path: string;
  readonly offset: number;
  readonly bytes: Buffer;
}

/**
 * Consecutive lines, of which only the first and last are parsed eagerly. Valid until the next chunk is read.
 */
class JournalChunk {
  readonly first: WrittenEntry;
  readonly last: WrittenEntry;
  readonly #lines: Lines;
  readonly #keyId: string;

  constructor(lines: Lines, keyId: string) {
    this.#lines = lines;
    this.#keyId = keyId;
    this.first = this.#entryAt(0);
    this.last = this.#entryAt(lines.bytes.subarray(0, -1).lastIndexOf(newline) + 1);
  }

  has(stream: StreamName): boolean {
    return this.#lines.bytes.includes(beginningOf(stream));
  }

  /**
   * Whether a line may be from `time` (RFC 3339) or later. Any line may be, because the clock may have been set
   * back.
   */
  hasSince(time: string): boolean {
    if (this.last.time >= time) return true;
    const { bytes } = this.#lines;
    for (let at = bytes.indexOf(timeField); at >= 0; at = bytes.indexOf(timeField, at)) {
      at += timeField.length;
      if (bytes.toString("latin1", at, at + time.length) >= time) return true;
    }
    return false;
  }

  /** Newest first. @throws HsmError `ERR_JOURNAL` unless each continues the one before */
  entries(): WrittenEntry[] {
    const { path, bytes } = this.#lines;
    const entries = [this.first];
    for (let from = this.first.place.length + 1; from < bytes.length;) {
      const entry = this.#entryAt(from);
      if (!continues(entry, entries.at(-1))) {
        throw damaged(path, `the hash chain is broken at message ${entry.n}`);
      }
      entries.push(entry);
      from += entry.place.length + 1;
    }
    return entries.toReversed();
  }

  #entryAt(from: number): WrittenEntry {
    const { path, offset, bytes } = this.#lines;
    const to = bytes.indexOf(newline, from);
    const entry = parseLine(bytes.toString("utf8", from, to), path);
    // The one part of a line that no hash covers.
    if (!entry.message.signature.startsWith(`ed25519 ${this.#keyId} `))
      throw new ForeignLine(path, entry);
    return { ...entry, place: { path, offset: offset + from, length: to - from } };
  }
}

/**
 * Yields the journal of the identity `keyId`, newest chunk first. Checks that the hash chain continues across
 * chunks, and that each file starts with the number in its name. The oldest files may have been deleted.
 * @throws HsmError `ERR_JOURNAL`
 */
export async function* chunksBefore(
  directory: string,
  keyId: string,
  end: JournalEnd,
): AsyncGenerator<JournalChunk> {
  const segments = (await listSegments(directory)).filter(({ path }) => path <= end.path);
  let next: Successor | undefined;
  for (const { path, first: named } of segments.toReversed()) {
    for await (const lines of linesBefore(path, path === end.path ? end.size : undefined)) {
      const chunk = new JournalChunk(lines, keyId);
      const { first, last } = chunk;
      if (next !== undefined) requireSuccessor(next, last);
      const isBeginning = first.n === named && (named > 1 || continues(first, undefined));
      if (lines.offset === 0 && !isBeginning) {
        throw damaged(path, `the hash chain is broken at message ${first.n}`);
      }
      next = { path, n: first.n, prev: first.prev };
      yield chunk;
    }
    // Only the newest file may be empty, after a crash between its creation and its first line.
    next ??= { path, n: named };
    if (next.path !== path) throw damaged(path, "the file is empty");
  }
  // The chain cannot continue without its last message.
  if (next !== undefined && next.prev === undefined && next.n > 1) {
    throw damaged(directory, `messages 1 to ${next.n - 1} are missing`);
  }
}

/** The start of the chunk that was read last. For an empty file, only the number is known. */
interface Successor {
  readonly path: string;
  readonly n: number;
  readonly prev?: string;
}

function requireSuccessor({ path, n, prev }: Successor, last: WrittenEntry): void {
  if (n !== last.n + 1 || (prev !== undefined && prev !== last.message.hash)) {
    throw damaged(path, `the hash chain is broken after message ${last.n}`);
  }
}

/** Yields a file's lines backwards from offset `size`, or from its end. A later chunk may reuse the buffer. */
async function* linesBefore(path: string, size: number | undefined): AsyncGenerator<Lines> {
  const file = await open(path, "r");
  try {
    let buffer = Buffer.allocUnsafeSlow(firstChunkBytes);
    for (let end = size ?? (await file.stat()).size; end > 0;) {
      const from = Math.max(0, end - buffer.length);
      const { bytesRead } = await file.read(buffer, 0, end - from, from);
      const read = buffer.subarray(0, bytesRead);
      if (read[end - from - 1] !== newline) throw damaged(path, "the last line is incomplete");
      const begin = from === 0 ? 0 : read.indexOf(newline) + 1;
      if (begin === read.length) {
        // A single line is longer than the buffer.
        buffer = Buffer.allocUnsafeSlow(2 * buffer.length);
        continue;
      }
      end = from + begin;
      yield { path, offset: end, bytes: read.subarray(begin) };
      if (buffer.length < chunkBytes) buffer = Buffer.allocUnsafeSlow(2 * buffer.length);
    }
  } finally {
    await file.close();
  }
}
