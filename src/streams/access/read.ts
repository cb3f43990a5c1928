/**
 * @module Reads a stream by direct get, which needs no consumer and leaves no state on the server. Every role
 * replays the audit log this way.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { Msg, NatsConnection } from "nats";
import { HsmError } from "../../base/errors.js";
import type { StoredMessage } from "../wire/envelope.js";
import { linkOf, type LeaderRequests } from "../connection/link.js";
import { JetStreamRequests } from "./questions.js";
import {
  entryOf,
  isFound,
  isStaleInfo,
  parseState,
  sequenceOf,
  type Entry,
  type StreamState,
} from "./replies.js";
import { streamNames, type StreamName } from "../wire/subjects.js";

export type { Entry, StreamState };

/** Batch size of a replay, which has two batches in flight. It is larger for the short messages of THSM_KEY. */
const batchSize = 32;
const keyBatchSize = 128;
/** Number of retries, and their initial delay, when a replica lags. */
const lagTries = 8;
const lagMs = 5;
/** For two seconds after an election, only the leader may answer reads, and its copy may have a gap. */
const gapPatience = { forMs: 5000, everyMs: 500, againAfterMs: 60_000 };

type Pending = Entry | Promise<Entry | undefined>;

/** One per connection. */
export class StreamReader {
  readonly #connection: NatsConnection;
  readonly #requests: JetStreamRequests;
  /**
   * The highest sequence number that each stream is known to have reached, whatever a lagging replica reports.
   */
  readonly #reached = new Map<string, number>();
  readonly #leaderRequests: LeaderRequests | undefined;
  /**
   * False while batch requests have returned only single messages, as with an old server, or an auditor's
   * account, which gets one reply per request. Once a batch has worked, a single message only means a lagging
   * replica.
   */
  #getsBatches: boolean | undefined;
  #gapSinceMs = -Infinity;

  constructor(connection: NatsConnection) {
    this.#connection = connection;
    this.#requests = new JetStreamRequests(connection);
    this.#leaderRequests = linkOf(connection)?.trackLeaderRequests();
  }

  get isClosed(): boolean {
    return this.#connection.isClosed();
  }

  /**
   * Returns the entry at `seq`, which the stream must have reached, or undefined if it was removed. Any replica
   * may answer, including one that lags or has lost data, so a missing entry is retried.
   * @throws HsmError `ERR_BROKER_UNREACHABLE` if no later entry is found either
   */
  async at(stream: StreamName, seq: number): Promise<Entry | undefined> {
    for (; ; await delay(gapPatience.everyMs)) {
      const entry = await this.#at(stream, seq);
      if (entry !== undefined || stream !== streamNames.keys || !this.#connection.info?.cluster)
        return entry;
      // A reader that skips a key event keeps a wrong state. But a gap in all copies must not delay each entry.
      const nowMs = performance.now();
      if (nowMs > this.#gapSinceMs + gapPatience.againAfterMs) this.#gapSinceMs = nowMs;
      if (nowMs > this.#gapSinceMs + gapPatience.forMs) return undefined;
    }
  }

  async #at(stream: StreamName, seq: number): Promise<Entry | undefined> {
    for (let attempt = 0; attempt < lagTries; attempt++) {
      const entry = entryOf(stream, await this.#get(`$JS.API.DIRECT.GET.${stream}`, { seq }));
      if (entry?.seq === seq) return entry;
      if (entry !== undefined) {
        throw new HsmError("ERR_BROKER", `asked for message ${seq} of ${stream}, got ${entry.seq}`);
      }
      const next = await this.nextEntry(stream, ">", seq);
      if (next?.seq === seq) return next;
      if (next === undefined) await delay(lagMs * 2 ** attempt);
    }
    if ((await this.nextEntry(stream, ">", seq + 1)) !== undefined) {
      // The message may have been stored since the last try, together with the later one.
      const next = await this.nextEntry(stream, ">", seq);
      return next?.seq === seq ? next : undefined;
    }
    throw new HsmError(
      "ERR_BROKER_UNREACHABLE",
      `NATS does not return message ${seq} of ${stream}`,
    );
  }

  /**
   * The last message on a subject. `subject` is authorised literally: a role may read only the
   * subjects (and wildcards) that its permissions list.
   */
  async last(stream: StreamName, subject: string): Promise<StoredMessage | undefined> {
    const entry = await this.lastEntry(stream, subject);
    return entry !== undefined && "message" in entry ? entry.message : undefined;
  }

  /** As `last`, but also returns a junk entry. */
  async lastEntry(stream: StreamName, subject: string): Promise<Entry | undefined> {
    const reply = await this.#get(`$JS.API.DIRECT.GET.${stream}.${subject}`, undefined);
    const entry = entryOf(stream, reply);
    if (entry !== undefined && "message" in entry && !isOn(subject, entry.message)) {
      const got = entry.message.subject;
      throw new HsmError("ERR_BROKER", `asked for a message on ${subject}, got one on ${got}`);
    }
    return entry;
  }

  /** The first entry on a subject or wildcard from that number or time on. A server before 2.11 ignores a time. */
  async nextEntry(
    stream: StreamName,
    subject: string,
    from: number | Date = 1,
  ): Promise<Entry | undefined> {
    const query = {
      [typeof from === "number" ? "seq" : "start_time"]: from,
      next_by_subj: subject,
    };
    return entryOf(stream, await this.#get(`$JS.API.DIRECT.GET.${stream}`, query));
  }

  /** As `nextEntry`, with those of the following entries up to `to` that one batch returns. */
  async nextEntries(
    stream: StreamName,
    subject: string,
    from: number,
    to: number,
  ): Promise<Entry[]> {
    const first = await this.nextEntry(stream, subject, from);
    if (first === undefined) return [];
    if (first.seq >= to || this.#getsBatches === false) return [first];
    const found = new Map<number, Entry>();
    const query = JSON.stringify({ seq: first.seq, next_by_subj: subject, batch: keyBatchSize });
    let previous = 0;
    await this.#requests.gather(`$JS.API.DIRECT.GET.${stream}`, query, (answer) => {
      // Other subjects leave gaps in the numbers, so only this header shows that a reply was lost.
      if (Number(answer.headers?.last("Nats-Last-Sequence")) !== previous) return false;
      previous = addEntry(found, stream, answer) ?? to;
      return previous < to && found.size < keyBatchSize;
    });
    this.#noteBatch(found.size);
    return found.has(first.seq) ? [...found.values()] : [first];
  }

  /**
   * Sequence number of the last message on a subject or wildcard, or 0 if there is none. A result below
   * `before`, the value seen earlier, may come from a lagging replica and is accepted only after retries.
   */
  async lastSeq(stream: StreamName, filter: string, before = 0): Promise<number> {
    for (let attempt = 0; ; attempt++) {
      const reply = await this.#get(`$JS.API.DIRECT.GET.${stream}`, { last_by_subj: filter });
      const last = reply === undefined ? 0 : sequenceOf(reply);
      if (last >= before || attempt === lagTries) return last;
      await delay(lagMs * 2 ** attempt);
    }
  }

  /** The highest sequence number that the stream is known to have, or 0. */
  reached(stream: string): number {
    return this.#reached.get(stream) ?? 0;
  }

  /** Call this for each acknowledgement, so that this process reads its own writes. */
  noteReached(stream: string, seq: number): void {
    if (seq > this.reached(stream)) this.#reached.set(stream, seq);
  }

  /**
   * The state according to the stream's leader. Undefined if the stream does not exist. During an election, a lagging replica answers
   * too, and its state looks like a rollback. This waits for the leader, unless `source` accepts any replica.
   * @throws HsmError `ERR_BROKER`, also if the login lacks permission, and `ERR_BROKER_UNREACHABLE`
   */
  async state(
    stream: StreamName,
    source: "leader" | "any" = "leader",
  ): Promise<StreamState | undefined> {
    const reply = await this.#requests.request(
      `$JS.API.STREAM.INFO.${stream}`,
      "",
      this.#leaderRequests,
      source === "leader" ? isStaleInfo : undefined,
    );
    const state = parseState(reply);
    if (state === "none") return undefined;
    if (state !== undefined) return state;
    throw new HsmError("ERR_BROKER", `NATS did not return the state of ${stream}`);
  }

  /**
   * Yields the entries from `from` to `to` in order, and prefetches the next range. Missing sequence numbers
   * are skipped, so the caller sees the gap.
   */
  async *replay(stream: StreamName, from: number, to: number): AsyncGenerator<Entry> {
    const length = stream === streamNames.keys ? keyBatchSize : batchSize;
    const rangeAt = (first: number): Promise<Pending[]> =>
      this.#range(stream, first, Math.min(to, first + length - 1));
    let ahead = rangeAt(from);
    for (let first = from; first <= to; first += length) {
      const current = ahead;
      ahead = rangeAt(first + length);
      for (const pending of await current) {
        const entry = await pending;
        if (entry !== undefined) yield entry;
      }
    }
  }

  /**
   * The entries from `from` to `to` if one request returns them all, and otherwise none. A guess of `to` that is too high
   * therefore shows nothing that only one replica has. Never fails, and never retries.
   */
  async peek(stream: StreamName, from: number, to: number): Promise<Entry[]> {
    if (to >= from + keyBatchSize) return [];
    const found = await this.#batch(stream, from, to);
    const entries: Entry[] = [];
    for (let entry; (entry = found.get(from + entries.length));) entries.push(entry);
    return entries.at(-1)?.seq === to ? entries : [];
  }

  /** The batch is only an optimisation: `at` fetches each entry that it does not return. */
  async #range(stream: StreamName, first: number, last: number): Promise<Pending[]> {
    const isBatch = first < last && this.#getsBatches !== false;
    const found = isBatch ? await this.#batch(stream, first, last) : undefined;
    if (found !== undefined) this.#noteBatch(found.size);
    const range: Pending[] = [];
    for (let seq = first; seq <= last; seq++) {
      const pending = found?.get(seq) ?? this.at(stream, seq);
      // It is awaited later, and a rejection before then must not count as unhandled.
      if (pending instanceof Promise) pending.catch(() => undefined);
      range.push(pending);
    }
    return range;
  }

  /** The entries that one batch request returns, by sequence number. Never fails. */
  async #batch(stream: StreamName, first: number, last: number): Promise<Map<number, Entry>> {
    const batch = last - first + 1;
    const found = new Map<number, Entry>();
    let answers = 0;
    const query = JSON.stringify(batch > 1 ? { seq: first, batch } : { seq: first });
    await this.#requests.gather(`$JS.API.DIRECT.GET.${stream}`, query, (answer) => {
      const seq = addEntry(found, stream, answer);
      return seq !== undefined && seq < last && ++answers < batch;
    });
    return found;
  }

  #noteBatch(entries: number): void {
    if (entries > 1) this.#getsBatches = true;
    else if (entries === 1) this.#getsBatches ??= false;
  }

  /** Returns the stored message without validating it, or undefined if there is none. */
  async #get(subject: string, query: object | undefined): Promise<Msg | undefined> {
    const reply = await this.#requests.request(
      subject,
      query === undefined ? "" : JSON.stringify(query),
    );
    if (isFound(reply)) return reply;
    const status = reply.headers?.code ?? 0;
    if (status === 404) return undefined;
    throw new HsmError("ERR_BROKER", `NATS answered a read with status ${status}`);
  }
}

/**
 * Returns the sequence number if more entries may follow. A server before 2.11 has no batches: it sends one
 * message, without `Nats-Num-Pending`.
 */
function addEntry(found: Map<number, Entry>, stream: StreamName, reply: Msg): number | undefined {
  try {
    const entry = isFound(reply) ? entryOf(stream, reply) : undefined;
    if (entry !== undefined) found.set(entry.seq, entry);
    return reply.headers?.has("Nats-Num-Pending") === true ? entry?.seq : undefined;
  } catch {
    return undefined;
  }
}

/** Whether the message's subject matches `asked`, which may contain wildcards. */
function isOn(asked: string, { subject }: StoredMessage): boolean {
  const tokens = subject.split(".");
  const wanted = asked.split(".");
  if (wanted.at(-1) === ">") tokens.splice(wanted.length - 1, Infinity, ">");
  return (
    tokens.length === wanted.length &&
    wanted.every((token, i) => token === "*" || token === tokens[i])
  );
}
