/**
 * @module Finds the entries that the streams evicted before anyone had copied them, and decides which findings that
 * explains. It sees each stream's next entry before the checks do, so it knows a gap when their first finding arrives.
 */
import type { Entry } from "../../streams/access/read.js";
import type { KeptStream } from "../../streams/wire/subjects.js";
import { byStream, type HistoryBounds, type HistorySource } from "../history/sources.js";
import type { Lack, Reporter } from "./findings.js";
import { within, without, type Range } from "./ranges.js";
import { recentMs } from "./recent.js";
import type { Trimming } from "./trimming.js";

/** Consecutive evicted entries, and the storage times of their neighbours. */
interface Hole {
  readonly stream: KeptStream;
  readonly range: Range;
  readonly sinceMs: number;
  /** The present, until an entry with a time follows. Junk has none. */
  untilMs: number;
  /** The index of its eviction. */
  readonly gap: number;
  /** The audit has no archive for this part of the stream, so receipts may account for it. */
  readonly isEarly: boolean;
  /** The entries that the stream still had when this audit began. */
  readonly overtaken: readonly Range[];
}

export class Gaps {
  readonly #source: HistorySource;
  readonly #bounds: HistoryBounds;
  readonly #read: Record<KeptStream, { seq: number; ms: number }>;
  readonly #holes: Hole[] = [];
  readonly #unended = byStream((): Hole[] => []);

  constructor(source: HistorySource, bounds: HistoryBounds) {
    this.#source = source;
    this.#bounds = bounds;
    this.#read = byStream((stream) => ({
      seq: source.earlier?.bounds[stream].settled ?? 0,
      ms: -Infinity,
    }));
  }

  /** Call this with each entry as soon as it is read, and without one at the stream's end. */
  read(stream: KeptStream, entry: Entry | undefined): void {
    const before = this.#read[stream];
    const seq = entry?.seq ?? this.#bounds[stream].last + 1;
    const ms = entry && "message" in entry ? Date.parse(entry.message.time) : NaN;
    this.#read[stream] = { seq: Math.max(seq, before.seq), ms: ms || before.ms };
    if (ms) for (const hole of this.#unended[stream].splice(0)) hole.untilMs = ms;
    if (seq <= before.seq + 1) return;
    const times = { sinceMs: before.ms, untilMs: ms || Date.now() };
    let missing: readonly Range[] = [[before.seq + 1, seq - 1]];
    for (const [gap, eviction] of (this.#source.evictions?.() ?? []).entries()) {
      const evicted = eviction.find((one) => one.stream === stream);
      if (evicted === undefined) continue;
      const { first, last, overtakenFrom = Infinity } = evicted;
      // A file's claim must not excuse a hole in its middle, because no manifest covers that claim.
      const isLive = first === 1 && overtakenFrom < Infinity;
      const isEarly = before.seq === 0 || isLive || this.#source.audited !== undefined;
      for (const range of within(missing, [first, last])) {
        const overtaken = within([range], [overtakenFrom, last]);
        const hole = { stream, range, ...times, gap, isEarly, overtaken };
        this.#holes.push(hole);
        if (!ms) this.#unended[stream].push(hole);
      }
      missing = without(missing, [[first, last]]);
    }
  }

  of(stream: KeptStream): Range[] {
    return this.#holes.filter((one) => one.stream === stream).map(({ range }) => range);
  }

  /** Whether the message that a check lacks can have been among the evicted ones. */
  explains({ streams, after = 0, before = Infinity, since = "", until = "" }: Lack): boolean {
    const fromMs = (Date.parse(since) || -Infinity) - recentMs;
    const toMs = (Date.parse(until) || Infinity) + recentMs;
    return this.#holes.some(
      ({ stream, range: [first, last], sinceMs, untilMs }) =>
        streams.includes(stream) &&
        first < before &&
        last > after &&
        sinceMs <= toMs &&
        untilMs >= fromMs,
    );
  }

  /** Whether this audit has missed entries that the next one may find in the archive. */
  isOvertaken(trimming: Trimming): boolean {
    return this.#holes.some((one) => trimming.unarchived(one.stream, one.overtaken).length > 0);
  }

  finish(trimming: Trimming, report: Reporter): void {
    const gaps = new Map<number, Hole[]>();
    for (const hole of this.#holes) {
      const { stream, range, gap, isEarly, overtaken } = hole;
      const gone = without([range], overtaken);
      const lost = isEarly ? trimming.unarchived(stream, gone) : gone;
      for (const one of lost) gaps.getOrInsert(gap, []).push({ ...hole, range: one });
      // The trimmed start of a stream has its own note.
      if (hole.sinceMs === -Infinity && range[1] <= trimming.archived(stream)) continue;
      for (const seq of without([range], lost)) {
        const text = `${stream}: entries ${seq.join(" to ")} left the stream before this audit could read them, and are not verified`;
        // Otherwise a server could withhold entries from every audit, and claim each time that it has just evicted them.
        const isArchived = trimming.unarchived(stream, [seq]).length === 0;
        report({ code: isArchived ? "AUDIT_NOT_READ" : "AUDIT_OVERTAKEN", stream, seq, text });
      }
    }
    for (const holes of gaps.values()) reportGap(holes, report);
  }
}

function reportGap(holes: readonly Hole[], report: Reporter): void {
  const ranges = holes
    .map(({ stream, range: [first, last] }) => ({ stream, first, last }))
    .toSorted((one, other) => one.stream.localeCompare(other.stream));
  const sinceMs = Math.min(...holes.map((one) => one.sinceMs));
  const since = new Date(Math.max(0, sinceMs)).toISOString();
  const until = new Date(Math.max(...holes.map((one) => one.untilMs))).toISOString();
  const basis = ranges.map(({ stream, first, last }) => `${stream} ${first} to ${last}`).join(", ");
  const period = sinceMs > 0 ? `--since ${since} --until ${until}` : `--until ${until}`;
  report({
    code: "AUDIT_EVICTED",
    stream: ranges[0]?.stream ?? "THSM_REQ",
    seq: ranges.slice(0, 1).flatMap(({ first, last }) => [first, last]),
    text: `entries were evicted before they were archived: ${basis}; to see who signed, run thsm audit journal ${period} DIR…`,
    basis,
    gap: { ranges, ...(sinceMs > 0 && { since }), until },
  });
}
