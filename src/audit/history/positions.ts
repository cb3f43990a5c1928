/**
 * @module Tracks how far each stream was read, with a running digest of its entries. An audit compares the
 * digests with the previous audit's, and saves them for the next.
 */
import { hash } from "node:crypto";
import type { Entry } from "../../streams/access/read.js";
import type { Reporter } from "../checks/findings.js";
import type { SequenceCheck } from "../checks/sequence.js";
import { byStream } from "./sources.js";
import { keptStreams, type KeptStream } from "../../streams/wire/subjects.js";

/** After `seq` entries of a stream; `digest` is hex. */
export interface Position {
  readonly seq: number;
  readonly digest: string;
}

/** The state that an audit saves for the next one. */
export interface Mark {
  readonly time: string;
  /** Whether signatures were recombined from their shares. */
  readonly recombined: boolean;
  /** Whether that audit could read requests in subject slots. If not, it has not verified them. */
  readonly knowsSeats: boolean;
  /** The audit could read requests for several keys. Absent in a mark of release 0.3.0, which has verified none of their shares. */
  readonly knowsParts?: boolean;
  readonly streams: Readonly<Record<KeptStream, Position>>;
  /** The entry at which each digest starts. Absent in a mark of release 0.2.0 or earlier, and then taken as 1. */
  readonly firsts?: Readonly<Record<KeptStream, number>>;
  /** Entries with invalid signatures, and requests with findings. The next audit checks them again. */
  readonly again: Readonly<Record<KeptStream, readonly number[]>>;
}

const start = "0".repeat(64);

export class Positions {
  readonly #before: Mark | undefined;
  readonly #report: Reporter;
  readonly #seqs = byStream(() => 0);
  readonly #taken = byStream(() => 0);
  readonly #digests = byStream(() => start);
  readonly #again: Record<KeptStream, ReadonlySet<number>>;
  /** Each stream's first entry in this audit. */
  readonly #firsts = byStream(() => 1);
  /** Differences that a rotation would explain. Whether there was one is known only at the end. */
  readonly #deferred: { stream: KeptStream; seq: number; what: string }[] = [];
  #isCompared = true;

  constructor(before: Mark | undefined, report: Reporter) {
    this.#before = before;
    this.#report = report;
    this.#again = byStream((stream) => new Set(before?.again[stream]));
  }

  /** Every entry, in the stream's order. */
  see(stream: KeptStream, entry: Entry): void {
    const end = this.#before?.streams[stream];
    if (end !== undefined && this.#seqs[stream] < end.seq && entry.seq > end.seq) {
      this.#defer(stream, entry.seq, `entry ${end.seq} is missing`);
    }
    // This entry would otherwise pass as the verified one with the same number.
    if (end !== undefined && entry.seq <= this.#seqs[stream]) {
      this.#differs(
        stream,
        entry.seq,
        `entry ${entry.seq} is stored after entry ${this.#seqs[stream]}`,
      );
    }
    const what = "message" in entry ? entry.message.hash : `junk ${entry.junk.message}`;
    const digest = hash("sha256", `${this.#digests[stream]} ${entry.seq} ${what}`, "hex");
    this.#digests[stream] = digest;
    this.#seqs[stream] = Math.max(entry.seq, this.#seqs[stream]);
    if (entry.seq === end?.seq && digest !== end.digest) {
      this.#defer(stream, entry.seq, `its entries up to ${end.seq} differ`);
    }
  }

  /** Like `isKnown`, but call it for every entry in order. An entry that is out of order is never known. */
  takeKnown(stream: KeptStream, seq: number): boolean {
    if (this.#taken[stream] === 0) this.#firsts[stream] = seq;
    const isInOrder = seq > this.#taken[stream];
    this.#taken[stream] = Math.max(seq, this.#taken[stream]);
    return isInOrder && this.isKnown(stream, seq);
  }

  /** Whether the previous audit verified this entry's signature. */
  isKnown(stream: KeptStream, seq: number): boolean {
    if (this.#startsLater(stream)) return false;
    return seq <= (this.#before?.streams[stream].seq ?? 0) && !this.#again[stream].has(seq);
  }

  /** Whether the previous audit verified all these entries, and recombined their shares if `recombine` is set. */
  areJudged(
    entries: Readonly<Partial<Record<KeptStream, readonly number[]>>>,
    recombine: boolean,
  ): boolean {
    if (this.#before === undefined || (recombine && !this.#before.recombined)) return false;
    return keptStreams.every((stream) =>
      (entries[stream] ?? []).every((seq) => this.isKnown(stream, seq)),
    );
  }

  /** `beginningOf`: who signed for the entries that are missing at the start of a stream. */
  finish(beginningOf: (stream: KeptStream) => SequenceCheck["beginning"]): void {
    for (const { stream, seq, what } of this.#deferred) {
      // Trimming is routine, so an auditor without the archive gets a new mark. It has skipped no signature.
      if (["trimmed", "evicted"].includes(beginningOf(stream))) continue;
      if (beginningOf(stream) === "let-go") this.#isCompared = false;
      else this.#differs(stream, seq, what);
    }
    for (const stream of keptStreams) {
      const { seq = 0 } = this.#before?.streams[stream] ?? {};
      const last = this.#seqs[stream];
      if (last < seq) this.#differs(stream, last, `it now ends at entry ${last} instead of ${seq}`);
    }
  }

  /** Undefined if a rotation prevented the comparison: the previous mark must stay for an audit that has the export. */
  mark(): Pick<Mark, "streams" | "firsts"> | undefined {
    if (!this.#isCompared) return undefined;
    const streams = byStream((stream) => ({
      seq: this.#seqs[stream],
      digest: this.#digests[stream],
    }));
    return { streams, firsts: { ...this.#firsts } };
  }

  /** Whether entries that the last audit's digest includes are missing at the start, so that the digests must differ. */
  #startsLater(stream: KeptStream): boolean {
    return this.#firsts[stream] > (this.#before?.firsts?.[stream] ?? 1);
  }

  #defer(stream: KeptStream, seq: number, what: string): void {
    if (this.#startsLater(stream)) this.#deferred.push({ stream, seq, what });
    else this.#differs(stream, seq, what);
  }

  #differs(stream: KeptStream, seq: number, what: string): void {
    this.#report({
      code: "AUDIT_ROLLED_BACK",
      stream,
      seq: [seq],
      text: `${stream} has changed since the audit of ${this.#before?.time}: ${what}; this audit skipped the signatures that were verified then, so repeat it without --bookmark`,
    });
  }
}
