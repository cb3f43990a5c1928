/**
 * @module Publishes the journaled messages in order, and retries indefinitely. A marker file lazily records the
 * progress. After a crash, later messages are republished with identical bytes, which streams and readers
 * deduplicate.
 */
import { setMaxListeners } from "node:events";
import {
  describeError,
  detailOf,
  hasCode,
  HsmError,
  reasonOf,
  type ErrorDetail,
} from "../../base/errors.js";
import { writeFileDurably } from "../../identity/secret-file.js";
import { every } from "../../base/util/every.js";
import type { Logger } from "../../base/log.js";
import { Histogram } from "../../base/metrics/measures.js";
import type { Publisher } from "../../streams/access/publish.js";
import type { StreamName } from "../../streams/wire/subjects.js";
import type { Journal } from "./journal.js";
import type { JournalEntry, WrittenEntry } from "../../streams/files/journal-segments.js";
import type { Unchained } from "../../streams/wire/written.js";
import type { AuditEvent } from "../../streams/wire/audit-events.js";
import { pause } from "../../base/util/waiting.js";

const tryMs = 10_000;
const firstRetryMs = 250;
const lastRetryMs = 10_000;
const markerMs = 1000;
/** Per stream. More messages in flight gain nothing, and grow the server's buffers. */
const maxInFlight = 512;

/** A message that is in the journal, and queued for publishing. */
export interface JournaledMessage {
  readonly entry: WrittenEntry;
  /** Resolves when the stream has it. Rejects only when the outbox is closed. */
  readonly stored: Promise<void>;
}

interface Item {
  readonly entry: JournalEntry;
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
}

/** One queue per stream, so that a full THSM_AUDIT does not block signature shares. */
interface Lane {
  readonly queue: Item[];
  inFlight: number;
  /** Why the last attempt failed. Undefined after a success. */
  error: unknown;
}

export interface LaneFailure {
  readonly stream: string;
  readonly error: string;
  readonly cause?: ErrorDetail["kind"] | undefined;
  /** Whether so many messages are unacknowledged that new ones are not even sent, and no client receives them. */
  readonly isBlocked: boolean;
}

interface NodeOutboxOptions {
  readonly journal: Journal;
  readonly publisher: Pick<Publisher, "publish">;
  readonly markerPath: string;
  /** As `readBacklog` returns it. */
  readonly published: number;
  readonly log: Logger;
  /** Must resolve before the node confirms a dealing. If it rejects, no confirmation is journaled. */
  readonly beforeConfirming?: () => Promise<void>;
  /** Whether the stream has this message in a place where it does not count. NATS would drop it as a duplicate. */
  readonly wasRefused?: (hash: string) => boolean;
}

export class NodeOutbox {
  /** Latency of writing a message to the journal, and of publishing it. */
  readonly writing: Histogram = new Histogram();
  readonly publishing: Histogram = new Histogram();
  readonly #options: NodeOutboxOptions;
  readonly #lanes = new Map<string, Lane>();
  readonly #closing = new AbortController();
  readonly #stopMarking: () => void;
  /** Numbers of published messages that follow an unpublished one. */
  readonly #ahead = new Set<number>();
  #published: number;
  #marked: number;
  #marking: Promise<void> = Promise.resolve();
  #isMarkerHeld = false;
  #hasMarkerFailed = false;
  #unwritten = 0;
  #written = 0;

  constructor(options: NodeOutboxOptions) {
    this.#options = options;
    this.#published = options.published;
    this.#marked = options.published;
    this.#stopMarking = every(markerMs, () => void this.#mark());
    // Each message that waits for a retry adds a listener.
    setMaxListeners(0, this.#closing.signal);
  }

  /** Everything up to this number is on its stream. */
  get published(): number {
    return this.#published;
  }

  /** Whether the last attempt to publish to some stream failed. */
  get isStuck(): boolean {
    return this.failures.length > 0;
  }

  get failures(): LaneFailure[] {
    const failures: LaneFailure[] = [];
    for (const [stream, { error, inFlight }] of this.#lanes) {
      if (error === undefined) continue;
      const isBlocked = inFlight >= maxInFlight;
      failures.push({ stream, error: reasonOf(error), cause: detailOf(error)?.kind, isBlocked });
    }
    return failures;
  }

  /** Whether messages are waiting for the journal's disk, and how many it has taken. */
  get progress(): { isWaiting: boolean; done: number } {
    return { isWaiting: this.#unwritten > 0, done: this.#written };
  }

  /**
   * Journals a message and queues it for publishing. Resolves when it is in the journal.
   * @throws HsmError `ERR_JOURNAL`
   */
  async append<Format extends { time: string } = Extract<AuditEvent, { node: string; n: number }>>(
    stream: StreamName,
    subject: string,
    body: NoInfer<Unchained<Format>> & { time: string; type?: string },
  ): Promise<JournaledMessage> {
    if (body.type?.endsWith("-confirmed") === true) await this.#options.beforeConfirming?.();
    const written = this.writing.during(this.#options.journal.append(stream, subject, body));
    this.#unwritten++;
    const entry = await written.finally(() => this.#unwritten--);
    this.#written++;
    return { entry, stored: this.publish(entry) };
  }

  /** Publishes or republishes a journal entry. */
  publish(entry: JournalEntry): Promise<void> {
    const { stream } = entry.message;
    const lane = this.#lanes.getOrInsert(stream, { queue: [], inFlight: 0, error: undefined });
    const stored = this.publishing.during(
      new Promise<void>((resolve, reject) => {
        lane.queue.push({ entry, resolve, reject });
      }),
    );
    // Avoids an unhandled rejection at shutdown if the caller does not await the result.
    stored.catch(() => undefined);
    this.#pump(lane);
    return stored;
  }

  /** Writes no marker until `stored` resolves. */
  holdMarker(stored: Promise<unknown>): void {
    this.#isMarkerHeld = true;
    stored.then(() => (this.#isMarkerHeld = false)).catch(() => undefined);
  }

  /** Abandons the unpublished messages. They are in the journal, so the next start publishes them. */
  async close(): Promise<void> {
    this.#stopMarking();
    this.#closing.abort();
    for (const { queue } of this.#lanes.values()) {
      for (const { reject } of queue.splice(0)) reject(closed());
    }
    await this.#mark();
  }

  #pump(lane: Lane): void {
    while (lane.inFlight < maxInFlight && !this.#closing.signal.aborted) {
      const item = lane.queue.shift();
      if (item === undefined) return;
      lane.inFlight++;
      void this.#deliver(lane, item).finally(() => {
        lane.inFlight--;
        this.#pump(lane);
      });
    }
  }

  async #deliver(lane: Lane, { entry, resolve, reject }: Item): Promise<void> {
    const { publisher, log, wasRefused } = this.#options;
    const { signal } = this.#closing;
    const isRepeat = wasRefused?.(entry.message.hash) === true;
    for (let retryMs = firstRetryMs; !signal.aborted; retryMs = nextRetry(retryMs)) {
      try {
        await publisher.publish(entry.message, { timeoutMs: tryMs, signal, isRepeat });
        if (lane.error !== undefined)
          log.info({ event: "publishing-works-again", n: entry.n }, "publishing works again");
        lane.error = undefined;
        this.#advance(entry.n);
        resolve();
        return;
      } catch (error) {
        if (signal.aborted) break;
        if (lane.error === undefined) {
          const { stream } = entry.message;
          log.warn(
            { event: "cannot-publish", stream, n: entry.n, error: describeError(error) },
            "cannot publish; retrying",
          );
        }
        lane.error = error;
        // The publisher has already waited. Retry without backoff, to resume as soon as the stream returns.
        if (hasCode(error, "ERR_BROKER_UNREACHABLE")) {
          retryMs = firstRetryMs;
        }
        await pause(retryMs, signal);
      }
    }
    reject(closed());
  }

  #advance(n: number): void {
    if (n > this.#published) this.#ahead.add(n);
    while (this.#ahead.delete(this.#published + 1)) this.#published++;
  }

  /** One write at a time, so that a slow one cannot replace a newer marker. */
  #mark(): Promise<void> {
    this.#marking = this.#marking.then(() => this.#writeMarker());
    return this.#marking;
  }

  async #writeMarker(): Promise<void> {
    const { markerPath, log } = this.#options;
    const published = this.#published;
    if (this.#isMarkerHeld || published === this.#marked) return;
    try {
      await writeFileDurably(markerPath, String(published), 0o600);
      this.#marked = published;
      this.#hasMarkerFailed = false;
    } catch (error) {
      if (this.#hasMarkerFailed) return;
      this.#hasMarkerFailed = true;
      log.warn(
        { event: "cannot-write-the-marker-of-what-is-published", error: describeError(error) },
        "cannot save the number of the last published journal message",
      );
    }
  }
}

function nextRetry(ms: number): number {
  return Math.min(2 * ms, lastRetryMs);
}

function closed(): HsmError {
  return new HsmError("ERR_ABORTED", "the node is stopping");
}
