/** @module Reads the entries after a position, from the streams or else the archive, and tells which ones are lost. */
import { HsmError } from "../../base/errors.js";
import type { Entry, StreamReader, StreamState } from "../../streams/access/read.js";
import { entryHash } from "../../streams/topics/receipts.js";
import type { KeptStream } from "../../streams/wire/subjects.js";
import { merge } from "../history/merge.js";
import { replayEvicting } from "../history/replay-evicting.js";
import { byStream, filters, type HistorySource } from "../history/sources.js";
import type { TailPosition } from "./tail-position.js";

/** A message depends only on streams later in this list, whose ends are therefore read later. */
const effectsFirst = ["THSM_AUDIT", "THSM_SHARE", "THSM_REQ", "THSM_KEY"] as const;

type Place = TailPosition[KeptStream];

/** `place` is the position in that stream once this is done. */
export type TailStep = { readonly stream: KeptStream; readonly place: Place } & (
  | { readonly entry: Entry }
  | { readonly lost: { readonly first: number; readonly last: number } }
  | { readonly replaced: string }
);

interface TailEntriesOptions {
  /** Opens the archive as it is now. */
  readonly archive?: (() => Promise<HistorySource>) | undefined;
  /** Whether a replaced stream is read from its start, instead of its end. */
  readonly isComplete: boolean;
}

export class TailEntries {
  readonly #reader: StreamReader;
  readonly #options: TailEntriesOptions;

  constructor(reader: StreamReader, options: TailEntriesOptions) {
    this.#reader = reader;
    this.#options = options;
  }

  /** The position before the newest `count` entries of all streams together. */
  async before(count: number): Promise<TailPosition> {
    const [firsts, ends] = [byStream(() => 1), byStream(() => 0)];
    for (const stream of effectsFirst) {
      const { first, last } = await this.#state(stream);
      [firsts[stream], ends[stream]] = [Math.max(1, first), last];
    }
    const entries = (stream: KeptStream): AsyncIterable<Entry> =>
      this.#live(stream, Math.max(firsts[stream], ends[stream] - count + 1), ends[stream]);
    const found: { stream: KeptStream; seq: number }[] = [];
    for await (const { stream, entry } of merge({ entries }, effectsFirst.toReversed()))
      found.push({ stream, seq: entry.seq });
    const newest = found.slice(Math.max(0, found.length - count));
    const position = byStream((): Place => ({ seq: 0 }));
    for (const stream of effectsFirst) {
      const seq = (newest.find((one) => one.stream === stream)?.seq ?? ends[stream] + 1) - 1;
      const entry = seq === 0 ? undefined : await this.#reader.nextEntry(stream, ">", seq);
      position[stream] = entry?.seq === seq ? { seq, hash: entryHash(entry) } : { seq };
    }
    return position;
  }

  /** What is stored after `start` now. `isInDoubt`: also check that the streams without new entries are still the same. */
  async *after(start: TailPosition, isInDoubt: boolean): AsyncGenerator<TailStep> {
    const [done, firsts, ends] = [
      byStream((one) => start[one].seq),
      byStream(() => 1),
      byStream(() => 0),
    ];
    for (const stream of effectsFirst)
      ends[stream] = await this.#reader.lastSeq(stream, filters[stream]);
    for (const stream of effectsFirst) {
      if (ends[stream] === done[stream] && !isInDoubt) continue;
      // The end may be that of a lagging replica, or 0 for a purged stream, so the leader decides.
      let state = await this.#state(stream);
      if (state.last < done[stream]) {
        // A new leader may not have applied its last entries yet. This waits a moment for them.
        ends[stream] = await this.#reader.lastSeq(stream, filters[stream], done[stream]);
        state = await this.#state(stream);
        state = { ...state, last: Math.max(state.last, ends[stream]) };
      }
      firsts[stream] = Math.max(1, state.first);
      const change = await this.#change(stream, start[stream], state, ends[stream]);
      ends[stream] = Math.max(ends[stream], firsts[stream] - 1);
      if (change === undefined) continue;
      const seq = this.#options.isComplete ? firsts[stream] - 1 : state.last;
      const skipped = seq === 0 ? "" : ", without the earlier entries of the new history";
      yield {
        stream,
        place: { seq },
        replaced: `${change}; continuing with entry ${seq + 1}${skipped}`,
      };
      done[stream] = seq;
    }
    const entries = (stream: KeptStream): AsyncIterable<Entry> =>
      this.#entries(stream, done[stream] + 1, firsts[stream], ends[stream]);
    const lostUpTo = (stream: KeptStream, last: number): TailStep[] =>
      last > done[stream]
        ? [{ stream, place: { seq: last }, lost: { first: done[stream] + 1, last } }]
        : [];
    for await (const one of merge({ entries }, effectsFirst.toReversed())) {
      yield* lostUpTo(one.stream, one.entry.seq - 1);
      yield { ...one, place: { seq: one.entry.seq, hash: entryHash(one.entry) } };
      done[one.stream] = one.entry.seq;
    }
    for (const stream of effectsFirst) yield* lostUpTo(stream, ends[stream]);
  }

  /** How the stream differs from the one that was read up to `place`, if it does. */
  async #change(
    stream: KeptStream,
    { seq, hash }: Place,
    { first, last }: StreamState,
    end: number,
  ): Promise<string | undefined> {
    if (last < seq) return `${stream} now ends at entry ${last}, but had reached entry ${seq}`;
    if (hash === undefined || end < seq) return undefined;
    let entry = seq >= first ? await this.#reader.at(stream, seq) : undefined;
    if (seq < first) for await (entry of this.#archived(stream, seq, seq)) break;
    const isSame = entry === undefined || entryHash(entry) === hash;
    return isSame ? undefined : `entry ${seq} of ${stream} is no longer the one that was read`;
  }

  /** Agents trim an entry only after it is archived, so the archive is opened after an entry was missed. */
  async *#entries(
    stream: KeptStream,
    from: number,
    first: number,
    last: number,
  ): AsyncGenerator<Entry> {
    let next = from;
    for await (const entry of this.#live(stream, Math.max(from, first), last)) {
      yield* this.#archived(stream, next, entry.seq - 1);
      yield entry;
      next = entry.seq + 1;
    }
    yield* this.#archived(stream, next, last);
  }

  #live(stream: KeptStream, from: number, last: number): AsyncGenerator<Entry> {
    return replayEvicting(this.#reader, stream, [from, last], { last: 0, overtakenFrom: from });
  }

  async *#archived(stream: KeptStream, from: number, last: number): AsyncGenerator<Entry> {
    const archive = from > last ? undefined : await this.#options.archive?.();
    for await (const entry of archive?.entries(stream, from) ?? []) {
      if (entry.seq > last) return;
      yield entry;
    }
  }

  async #state(stream: KeptStream): Promise<StreamState> {
    const state = await this.#reader.state(stream);
    if (state !== undefined) return state;
    // It may be about to be recreated.
    throw new HsmError("ERR_BROKER_UNREACHABLE", `the stream ${stream} does not exist`);
  }
}
