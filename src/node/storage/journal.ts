/**
 * @module A write-ahead log of every message that this node publishes to a stream. NATS therefore cannot lose,
 * reorder or deny those messages unnoticed, and after a crash the node continues its hash chain instead of
 * forking it. No share depends on the journal, so damage is reported and never stops the node.
 */
import { mkdir, rename } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { HsmError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import type { IdentityKey } from "../../identity/identity-key.js";
import { syncDirectory } from "../../identity/secret-file.js";
import type { Logger } from "../../base/log.js";
import { chainStart, signMessage, verifyMessage } from "../../streams/wire/envelope.js";
import { streamNames, type StreamName } from "../../streams/wire/subjects.js";
import { GroupCommit } from "./group-commit.js";
import {
  damaged,
  ForeignLine,
  formatLine,
  listSegments,
  segmentPath,
  type JournalEntry,
  type Segment,
  type WrittenEntry,
} from "../../streams/files/journal-segments.js";
import { chunksBefore, type JournalEnd } from "./journal-tail.js";
import { cutUnfinished, endOfLines, SegmentFile } from "./segment-file.js";

const defaultSegmentBytes = 16 << 20;

interface JournalOptions {
  readonly directory: string;
  readonly key: IdentityKey;
  readonly cluster: Cluster;
  readonly log: Logger;
  /** The size at which a new file is started. */
  readonly segmentBytes?: number;
  /** Called once if a write fails. The process must then exit. */
  readonly onFailure: (error: HsmError) => void;
}

export interface JournalQuery {
  /** The first message number to read for each stream, or Infinity for none. */
  readonly from: (stream: StreamName | "") => number;
  /** Message numbers to read regardless of their stream. */
  readonly also?: readonly number[];
  /** Nothing before this time, RFC 3339. */
  readonly since?: string;
  /** Called if entries that may match are deleted or damaged. */
  readonly onGap?: () => void;
}

interface PendingLine {
  readonly entry: JournalEntry;
  readonly line: Buffer;
}

/** The number and hash of a node's newest message. Number 0 means none. */
export interface ChainEnd {
  readonly n: number;
  readonly hash: string;
}

export class Journal {
  /** The first damage that this process has found. */
  damage: string | undefined;
  readonly #options: JournalOptions;
  #segment: SegmentFile | undefined;
  /** The last message appended, which may not be on disk yet. */
  #last: JournalEntry | undefined;
  /** Where the chain continues while there is no last message. */
  #start: ChainEnd = { n: 0, hash: chainStart };
  readonly #commits: GroupCommit<PendingLine, WrittenEntry>;

  private constructor(options: JournalOptions) {
    this.#options = options;
    this.#commits = new GroupCommit({
      what: "the journal",
      gatherMs: 0,
      write: (batch) => this.#write(batch),
      onFailure: options.onFailure,
    });
  }

  /**
   * Opens the journal for appending. Removes a torn last line, and checks the hash chain of the two newest
   * chunks. If they are damaged, the journal looks empty: call `restartAt` before the first `append`.
   * @throws HsmError `ERR_JOURNAL` for another node's journal
   */
  static async open(options: JournalOptions): Promise<Journal> {
    const { directory, cluster, log } = options;
    await mkdir(directory, { recursive: true, mode: 0o700 });
    const journal = new Journal(options);
    const newest = (await listSegments(directory)).at(-1);
    if (newest === undefined) return journal;
    const cut = await cutUnfinished(newest.path);
    if (cut > 0)
      log.warn(
        { event: "unfinished-last-line-cut-off", bytes: cut, path: newest.path },
        "removed an incomplete last line from the journal",
      );
    const segment = await SegmentFile.open(newest.path);
    try {
      journal.#last = await readLast(options, segment);
      journal.#segment = segment;
    } catch (error) {
      await segment.close();
      const signer = error instanceof ForeignLine ? error.keyId : undefined;
      const owner = cluster.nodes.find(({ identity }) => identity.keyId === signer);
      if (owner !== undefined)
        throw damaged(
          directory,
          `this journal belongs to ${owner.name}: correct dataDir in node.toml`,
        );
      journal.#noteDamage(error);
    }
    return journal;
  }

  get end(): ChainEnd {
    return this.#last === undefined
      ? this.#start
      : { n: this.#last.n, hash: this.#last.message.hash };
  }

  /** Continues the chain after a message that the journal lacks. The present files move to a folder, as evidence. */
  async restartAt(end: ChainEnd): Promise<void> {
    const { directory } = this.#options;
    await this.#segment?.close();
    await setAside(await listSegments(directory), join(directory, `replaced-${Date.now()}`));
    this.#segment = undefined;
    this.#last = undefined;
    this.#start = end;
  }

  /** The last message appended, if any. */
  get last(): JournalEntry | undefined {
    return this.#last;
  }

  /**
   * Signs `body` as the next message of the hash chain, and resolves once it is on disk. Concurrent calls share
   * a write.
   * @throws HsmError `ERR_JOURNAL` if the write fails. The message must then not be published.
   */
  append(stream: StreamName, subject: string, body: { time: string }): Promise<WrittenEntry> {
    const { failure } = this.#commits;
    if (failure !== undefined) return Promise.reject(failure);
    const n = this.end.n + 1;
    const prev = this.end.hash;
    const message = signMessage(
      this.#options.key,
      stream,
      subject,
      Object.assign({}, body, { n, prev }),
    );
    const entry = { n, prev, time: body.time, message };
    this.#last = entry;
    return this.#commits.add({ entry, line: Buffer.from(formatLine(message)) });
  }

  /** Yields the matching entries that are on disk, newest first. It ends at a damaged part, as if the rest were deleted. */
  async *read(query: JournalQuery): AsyncGenerator<WrittenEntry> {
    try {
      if (yield* this.#read(query)) return;
    } catch (error) {
      this.#noteDamage(error);
    }
    query.onGap?.();
  }

  #noteDamage(error: unknown): void {
    if (!(error instanceof HsmError)) throw error;
    this.damage ??= error.message;
  }

  /** Returns whether the journal reaches back far enough. */
  async *#read(query: JournalQuery): AsyncGenerator<WrittenEntry, boolean> {
    const { from, also = [], since = "" } = query;
    if (this.#segment === undefined) return this.end.n === 0;
    const { directory, key } = this.#options;
    const { path, size } = this.#segment;
    const streams = Object.values(streamNames);
    const earliest = Math.min(...streams.map((stream) => from(stream)), ...also);
    const isWanted = ({ n, time, message }: JournalEntry): boolean =>
      time >= since && (n >= from(message.stream) || also.includes(n));
    for await (const chunk of chunksBefore(directory, key.publicKey.keyId, { path, size })) {
      const { first, last } = chunk;
      const hasSome =
        also.some((n) => n >= first.n && n <= last.n) ||
        streams.some((stream) => last.n >= from(stream) && chunk.has(stream));
      if (hasSome && chunk.hasSince(since)) yield* chunk.entries().filter(isWanted);
      // One old line does not end the search, because the clock may have been behind for a while.
      const isOldFile = first.place.offset === 0 && first.time < since;
      if (first.n <= earliest || isOldFile) return true;
    }
    return this.end.n === 0;
  }

  /** Resolves when all appended messages are on disk and the file is closed. */
  async close(): Promise<void> {
    await this.#commits.close();
    await this.#segment?.close();
  }

  async #write(batch: readonly PendingLine[]): Promise<WrittenEntry[]> {
    const segment = await this.#segmentFor(batch[0]?.entry.n ?? 0);
    let next = await segment.append(Buffer.concat(batch.map(({ line }) => line)));
    return batch.map(({ entry, line }) => {
      const offset = next;
      next += line.length;
      // Without its newline.
      return { place: { path: segment.path, offset, length: line.length - 1 }, ...entry };
    });
  }

  async #segmentFor(n: number): Promise<SegmentFile> {
    const { directory, segmentBytes = defaultSegmentBytes } = this.#options;
    if (this.#segment === undefined || this.#segment.size >= segmentBytes) {
      await this.#segment?.close();
      this.#segment = await SegmentFile.create(segmentPath(directory, n));
      await syncDirectory(directory);
    }
    return this.#segment;
  }
}

/** Moves the oldest files into a folder of the journal. A crash loses none, and leaves no gap among the others. */
export async function setAside(files: readonly Segment[], folder: string): Promise<void> {
  if (files.length === 0) return;
  await mkdir(folder, { recursive: true, mode: 0o700 });
  await syncDirectory(dirname(folder));
  for (const { path } of files) {
    await rename(path, join(folder, basename(path)));
    await syncDirectory(folder);
    await syncDirectory(dirname(folder));
  }
}

/** Oldest first. */
export async function allOf(journal: Journal, wanted: JournalQuery): Promise<WrittenEntry[]> {
  return (await Array.fromAsync(journal.read(wanted))).toReversed();
}

/**
 * Reads every message of the journal and checks the chain and each signature.
 * @returns how many messages there are
 * @throws HsmError `ERR_JOURNAL`
 */
export async function verifyJournal(
  directory: string,
  key: Pick<IdentityKey, "publicKey">,
  cluster: Cluster,
): Promise<number> {
  const path = (await listSegments(directory)).at(-1)?.path;
  if (path === undefined) return 0;
  // The node may be running or may have crashed, so ignore an incomplete tail.
  const size = await endOfLines(path);
  let count = 0;
  for await (const chunk of chunksBefore(directory, key.publicKey.keyId, { path, size })) {
    for (const entry of chunk.entries()) requireSigned(cluster, entry);
    count += chunk.last.n - chunk.first.n + 1;
  }
  return count;
}

async function readLast(
  { directory, key, cluster }: JournalOptions,
  end: JournalEnd,
): Promise<JournalEntry | undefined> {
  let last: WrittenEntry | undefined;
  let chunks = 0;
  for await (const chunk of chunksBefore(directory, key.publicKey.keyId, end)) {
    const [newest] = chunk.entries();
    last ??= newest;
    // The newest may be a single line, in a file of its own.
    if (++chunks === 2) break;
  }
  if (last !== undefined) requireSigned(cluster, last);
  return last;
}

/** The last line needs this check, because no later line's hash covers it. */
function requireSigned(cluster: Cluster, { n, message, place }: WrittenEntry): void {
  try {
    verifyMessage(cluster, message);
  } catch (cause) {
    throw damaged(place.path, `message ${n} has an invalid signature`, cause);
  }
}
