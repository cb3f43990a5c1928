/**
 * @module Reads an archive as one audit log, with one open file per stream. A damaged part is reported and left out. A
 * segment that diverged supersedes the earlier entries with the same numbers, which stay in their own segments.
 */
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { reasonOf } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { isMissing } from "../../identity/secret-file.js";
import { chainStart } from "../../streams/wire/envelope.js";
import type { Entry } from "../../streams/access/read.js";
import type { Receipts } from "../../streams/topics/receipts.js";
import { keptStreams, type KeptStream } from "../../streams/wire/subjects.js";
import { lastEvicted } from "../history/evictions.js";
import { manifestDigest } from "../history/export.js";
import { exportedHistory, readBounds, unreadable } from "../history/ndjson.js";
import {
  byStream,
  type Damage,
  type EarlierAudit,
  type HistorySource,
  type SavedCheckpoint,
} from "../history/sources.js";
import { listCheckpoints, readCheckpoints, type CheckpointFile } from "./saved-checkpoints.js";
import {
  readSegment,
  segmentName,
  segmentNumber,
  type ArchivePart,
  type Segment,
} from "./segment.js";

/** The name of an imported export is this, and the SHA-256 of its manifest. */
export const importPrefix = "import-";

export interface ArchiveOptions {
  readonly directory: string;
  readonly cluster: Cluster;
  /** Whose archive it is, unless its receipts name another auditor. */
  readonly auditor: string;
  /** Only the receipts on THSM_KEY show that the newest segments are missing. Read them before the directory. */
  readonly receipts?: Pick<Receipts, "of"> | undefined;
  /** Ignore the segments after this one. */
  readonly upTo?: number | undefined;
  /** Read only this many of the newest segments. Do not audit or extend such a part. */
  readonly newest?: number;
}

/** The entries of one stream that a part contributes. */
export interface Range {
  readonly part: ArchivePart;
  readonly first: number;
  readonly last: number;
}

export class Archive {
  readonly directory: string;
  readonly #segments: Segment[] = [];
  readonly #imports: ArchivePart[] = [];
  readonly #faults: string[] = [];
  readonly #checks = new Map<ArchivePart, Promise<boolean>>();
  #checkpoints: readonly CheckpointFile[] = [];
  #highest = 0;

  private constructor(directory: string) {
    this.directory = directory;
  }

  /** A directory that does not exist is an empty archive. @throws HsmError `ERR_INVALID_ARGUMENT` */
  static async open({
    directory,
    cluster,
    auditor,
    receipts,
    upTo = Infinity,
    newest = Infinity,
  }: ArchiveOptions): Promise<Archive> {
    const archive = new Archive(directory);
    // Before the segments, so that a concurrent run adds no checkpoint of entries that this view lacks.
    archive.#checkpoints = (await listCheckpoints(directory)).filter(
      ({ segment = Infinity }) => segment <= upTo,
    );
    const names = await readdir(directory).catch((cause: unknown) => {
      if (isMissing(cause)) return [];
      throw unreadable(directory, cause);
    });
    for (const name of names.filter((one) => one.startsWith(importPrefix)))
      await archive.#readImport(name);
    const numbers = names.flatMap((name) => segmentNumber(name) ?? []).filter((one) => one <= upTo);
    numbers.sort((one, other) => one - other);
    // A count, so that a missing old segment is still a fault.
    archive.#highest = Math.max(0, numbers.length - newest);
    for (const number of numbers.slice(-newest)) await archive.add(number, cluster);
    const stored = receipts?.of(archive.#segments.at(-1)?.receipt.auditor ?? auditor);
    if (stored !== undefined) archive.#expect(stored.event.segment, stored.message.hash);
    return archive;
  }

  /** Those with a valid receipt, oldest first. */
  get segments(): readonly Segment[] {
    return this.#segments;
  }

  /** The highest segment number that was ever used. */
  get highest(): number {
    return this.#highest;
  }

  get isEmpty(): boolean {
    return this.#highest + this.#imports.length + this.#faults.length === 0;
  }

  /** How many faults have been found so far. Files are checked only when they are needed. */
  get faults(): number {
    return this.#faults.length;
  }

  /** Reads the next segment's receipt. */
  async add(number: number, cluster: Cluster): Promise<void> {
    this.#expect(number - 1);
    this.#highest = number;
    try {
      const segment = await readSegment(this.directory, number, cluster);
      this.#expect(number - 1, segment.receipt.previous);
      this.#segments.push(segment);
    } catch (error) {
      this.#damaged(join(this.directory, segmentName(number)), reasonOf(error));
    }
  }

  /**
   * The first entry from `from` on that no intact segment has. Imports were never compared with the streams.
   * The segments up to `trusted` are not checked.
   */
  async firstLacking(stream: KeptStream, from: number, trusted: number = 0): Promise<number> {
    const old = new Set<ArchivePart>(
      this.#segments.filter((one) => one.receipt.segment <= trusted),
    );
    let next = from;
    for (const { part, first, last } of this.ranges(stream)) {
      if (!("receipt" in part) || first > next || last < next) continue;
      if (old.has(part) || (await this.isIntact(part))) next = last + 1;
    }
    return next;
  }

  /** Where the unbroken run of entries begins that ends just before `next`. */
  startOfRun(stream: KeptStream, next: number): number {
    return this.ranges(stream).reduceRight((start, { part, first, last }) => {
      const unbroken = Math.max(first, lastEvicted(stream, part.bounds.evictions) + 1);
      return last + 1 >= start ? Math.min(unbroken, start) : start;
    }, next);
  }

  get source(): HistorySource {
    const newest = this.#segments.at(-1) ?? this.#imports.at(-1);
    const bounds = byStream((stream) => {
      const ranges = this.ranges(stream);
      const last = ranges.reduce((most, one) => Math.max(most, one.last), 0);
      return { first: ranges[0]?.first ?? 1, settled: newest?.bounds[stream].settled ?? 0, last };
    });
    const current = this.#segments.findLastIndex(({ receipt }) => receipt.diverged);
    const parts = [...this.#segments.slice(Math.max(0, current)), ...this.#imports];
    return {
      bounds: () => Promise.resolve(bounds),
      evictions: () => parts.flatMap((part) => part.bounds.evictions ?? []),
      entries: (stream, from) => this.#entries(stream, from),
      damage: () => this.#damage(),
      checkpoints: () => this.checkpointsAfter(-1),
    };
  }

  /** The imports, and the segments up to this one. */
  partsUpTo(number: number): ArchivePart[] {
    return [...this.#imports, ...this.#segments.filter(({ receipt }) => receipt.segment <= number)];
  }

  /** Those of the later segments, and the operator's own. */
  checkpointsAfter(number: number): Promise<SavedCheckpoint[]> {
    const files = this.#checkpoints.filter(({ segment = Infinity }) => segment > number);
    return readCheckpoints(files, this.#segments);
  }

  /** Whether no segment is missing, and the later ones are intact and supersede nothing. */
  async isContinuedAfter({
    segment,
    bounds,
  }: Pick<EarlierAudit, "segment" | "bounds">): Promise<boolean> {
    for (const part of this.#segments.filter(({ receipt }) => receipt.segment > segment)) {
      const isShorter = keptStreams.some(
        (stream) => part.bounds[stream].last < bounds[stream].last,
      );
      if (part.receipt.diverged || isShorter || !(await this.isIntact(part))) return false;
    }
    return this.faults === 0;
  }

  /** All of THSM_KEY, and the other streams from this segment on. Opens no other file of the earlier segments. */
  since(audited: Segment): HistorySource {
    const entries = (stream: KeptStream): AsyncGenerator<Entry> =>
      this.#entries(stream, stream === "THSM_KEY" ? 1 : audited.bounds[stream].first, audited);
    return { ...this.source, entries, audited, damage: () => Promise.resolve([]) };
  }

  async *#entries(
    stream: KeptStream,
    from = 1,
    audited?: Segment,
    ranges = this.ranges(stream),
    to = Infinity,
  ): AsyncGenerator<Entry> {
    let next = from;
    for (const [i, { part, first, last }] of ranges.entries()) {
      const isOld = stream === "THSM_KEY" && last <= (audited?.bounds[stream].last ?? 0);
      if (last < next || first > to || !(isOld || (await this.isIntact(part)))) continue;
      for await (const entry of exportedHistory(part.directory).entries(stream, next)) {
        // Another auditor may have read what eviction took from this part.
        if (entry.seq > next && part.bounds.evictions !== undefined) {
          const end = Math.min(entry.seq - 1, last, to);
          for await (const other of this.#entries(
            stream,
            next,
            audited,
            ranges.slice(i + 1),
            end,
          )) {
            next = other.seq + 1;
            yield other;
          }
        }
        if (entry.seq > Math.min(last, to)) break;
        next = entry.seq + 1;
        yield entry;
      }
    }
  }

  /** Sorted by their first entries. They may overlap. */
  ranges(stream: KeptStream): Range[] {
    const diverged = new Set<ArchivePart>(this.#segments.filter(({ receipt }) => receipt.diverged));
    const ranges: Range[] = [];
    let limit = Infinity;
    for (const part of this.partsUpTo(Infinity).toReversed()) {
      const { first, last } = part.bounds[stream];
      if (first <= Math.min(last, limit)) ranges.push({ part, first, last: Math.min(last, limit) });
      // An earlier part that reaches further is of another history, even if the segment that diverged is lost.
      if ("receipt" in part) limit = Math.min(limit, diverged.has(part) ? first - 1 : last);
    }
    return ranges.toReversed().toSorted((one, other) => one.first - other.first);
  }

  async #damage(): Promise<Damage[]> {
    for (const part of this.partsUpTo(Infinity)) await this.isIntact(part);
    const stream = "THSM_KEY";
    return [
      ...this.#faults.map((text): Damage => ({ code: "AUDIT_ARCHIVE_DAMAGED", stream, text })),
      ...this.#segments
        .filter(({ receipt }) => receipt.diverged)
        .map(({ receipt: { segment, time }, message }): Damage => {
          const before = join(this.directory, segmentName(segment - 1));
          const text = `at ${time}, the streams no longer had the entries that were archived before: the store was replaced or rolled back; read the earlier history with --offline ${before}`;
          return { code: "AUDIT_ARCHIVE_DIVERGED", stream, text, time, basis: message.hash };
        }),
    ];
  }

  isIntact(part: ArchivePart): Promise<boolean> {
    return this.#checks.getOrInsertComputed(part, () => this.#check(part));
  }

  async #check({ directory, manifest }: ArchivePart): Promise<boolean> {
    try {
      if ((await manifestDigest(directory)) === manifest) return true;
      this.#damaged(directory, `its manifest.json does not have the SHA-256 ${manifest}`);
    } catch (error) {
      this.#damaged(directory, reasonOf(error));
    }
    return false;
  }

  async #readImport(name: string): Promise<void> {
    const directory = join(this.directory, name);
    try {
      const bounds = await readBounds(join(directory, "bounds.json"));
      this.#imports.push({ directory, bounds, manifest: name.slice(importPrefix.length) });
    } catch (error) {
      this.#damaged(directory, reasonOf(error));
    }
  }

  /** The segments up to `number` must exist, and the last of them must have the receipt with this hash. */
  #expect(number: number, hash?: string): void {
    const from = this.#highest + 1;
    if (number >= from) {
      const which = number === from ? `segment ${from} is` : `segments ${from} to ${number} are`;
      this.#faults.push(`${which} missing from the archive ${this.directory}`);
      this.#highest = number;
    }
    const segment = this.#segments.findLast(({ receipt }) => receipt.segment === number);
    if (
      segment === undefined ||
      hash === undefined ||
      hash === chainStart ||
      hash === segment.message.hash
    )
      return;
    this.#damaged(segment.directory, "the auditor has also signed another receipt for it");
  }

  #damaged(directory: string, reason: string): void {
    this.#faults.push(`${directory} is damaged: ${reason}`);
  }
}
