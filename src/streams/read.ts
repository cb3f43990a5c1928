/**
 * @module Reading a stream by direct get: no consumer, no trace in the server. The way that every
 * role replays history.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { Msg, NatsConnection } from "nats";
import { HsmError } from "../errors.js";
import type { StoredMessage } from "./envelope.js";
import { linkOf, type Doubt } from "./link.js";
import { Questions } from "./questions.js";
import {
  entryOf,
  isFound,
  parseState,
  sequenceOf,
  type Entry,
  type StreamState,
} from "./replies.js";
import { streamNames, type StreamName } from "./subjects.js";

export type { Entry, StreamState };

/** A replay asks for so many at once, and has twice as many in flight: more of THSM_KEY, whose messages are short. */
const mostAtOnce = 32;
const mostKeysAtOnce = 128;
/** How often, and from what pause on, a server that is behind the others is asked again. */
const lagTries = 8;
const lagMs = 5;

type Pending = Entry | Promise<Entry | undefined>;

/** One per connection. */
export class StreamReader {
  readonly #connection: NatsConnection;
  readonly #questions: Questions;
  /** By stream, how far it has got for certain, whatever a server that is behind says. */
  readonly #reached = new Map<string, number>();
  readonly #doubt: Doubt | undefined;
  /**
   * False while batches have only brought single messages: of an old server, or to an auditor, whose account gets one answer a
   * question. Once one has brought more, a single message is that of a server that is behind.
   */
  #getsBatches: boolean | undefined;

  constructor(connection: NatsConnection) {
    this.#connection = connection;
    this.#questions = new Questions(connection);
    this.#doubt = linkOf(connection)?.doubt();
  }

  get isClosed(): boolean {
    return this.#connection.isClosed();
  }

  /**
   * The entry at `seq`, which the stream has reached; undefined when it is gone. Of several servers any may
   * answer, also one that has not got so far yet, or has lost a part: nobody is believed at once that it is not there.
   * @throws HsmError `ERR_BROKER_UNREACHABLE` when nothing is there behind it either
   */
  async at(stream: StreamName, seq: number): Promise<Entry | undefined> {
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

  /** `last`, and what is there instead when it is none of ours. */
  async lastEntry(stream: StreamName, subject: string): Promise<Entry | undefined> {
    const reply = await this.#get(`$JS.API.DIRECT.GET.${stream}.${subject}`, undefined);
    const entry = entryOf(stream, reply);
    if (entry !== undefined && "message" in entry && !isOn(subject, entry.message)) {
      const got = entry.message.subject;
      throw new HsmError("ERR_BROKER", `asked for a message on ${subject}, got one on ${got}`);
    }
    return entry;
  }

  /** The first entry on a subject or wildcard from number `from` on. */
  async nextEntry(stream: StreamName, subject: string, from = 1): Promise<Entry | undefined> {
    const query = { seq: from, next_by_subj: subject };
    return entryOf(stream, await this.#get(`$JS.API.DIRECT.GET.${stream}`, query));
  }

  /**
   * Sequence number of the last message on a subject or wildcard, 0 when there is none. It was `before` once: less
   * is believed only when NATS goes on saying so, and not one server that is behind.
   */
  async lastSeq(stream: StreamName, filter: string, before = 0): Promise<number> {
    for (let attempt = 0; ; attempt++) {
      const reply = await this.#get(`$JS.API.DIRECT.GET.${stream}`, { last_by_subj: filter });
      const last = reply === undefined ? 0 : sequenceOf(reply);
      if (last >= before || attempt === lagTries) return last;
      await delay(lagMs * 2 ** attempt);
    }
  }

  /** The number of a message that the stream has: 0 until one is known. */
  reached(stream: string): number {
    return this.#reached.get(stream) ?? 0;
  }

  /** To be told of each acknowledgement: what this process has stored it must find again. */
  hasReached(stream: string, seq: number): void {
    if (seq > this.reached(stream)) this.#reached.set(stream, seq);
  }

  /**
   * By the word of the stream's leader. Undefined when the server has no such stream.
   * @throws HsmError `ERR_BROKER` also for a login that may not ask, `ERR_BROKER_UNREACHABLE`
   */
  async state(stream: StreamName): Promise<StreamState | undefined> {
    const reply = await this.#questions.insist(`$JS.API.STREAM.INFO.${stream}`, "", this.#doubt);
    const state = parseState(reply);
    if (state === "none") return undefined;
    if (state !== undefined) return state;
    throw new HsmError("ERR_BROKER", `NATS did not return the state of ${stream}`);
  }

  /**
   * Everything from `from` to `to` in order; the next stretch is on its way while one is taken. Missing sequence numbers
   * are left out; the caller sees the gap.
   */
  async *replay(stream: StreamName, from: number, to: number): AsyncGenerator<Entry> {
    const length = stream === streamNames.keys ? mostKeysAtOnce : mostAtOnce;
    const stretchAt = (first: number): Promise<Pending[]> =>
      this.#stretch(stream, first, Math.min(to, first + length - 1));
    let ahead = stretchAt(from);
    for (let first = from; first <= to; first += length) {
      const present = ahead;
      ahead = stretchAt(first + length);
      for (const pending of await present) {
        const entry = await pending;
        if (entry !== undefined) yield entry;
      }
    }
  }

  /** A batch only saves time: for each that it does not bring, `at` finds out why. */
  async #stretch(stream: StreamName, first: number, last: number): Promise<Pending[]> {
    const isBatch = first < last && this.#getsBatches !== false;
    const found = isBatch ? await this.#batch(stream, first, last) : undefined;
    const stretch: Pending[] = [];
    for (let seq = first; seq <= last; seq++) {
      const pending = found?.get(seq) ?? this.at(stream, seq);
      // Awaited in its turn; until then a failure must not count as unhandled.
      if (pending instanceof Promise) pending.catch(() => undefined);
      stretch.push(pending);
    }
    return stretch;
  }

  /** What one question brings, by number. Never fails. */
  async #batch(stream: StreamName, first: number, last: number): Promise<Map<number, Entry>> {
    const batch = last - first + 1;
    const found = new Map<number, Entry>();
    let answers = 0;
    const query = JSON.stringify({ seq: first, batch });
    await this.#questions.gather(`$JS.API.DIRECT.GET.${stream}`, query, (answer) => {
      const seq = addEntry(found, stream, answer);
      return seq !== undefined && seq < last && ++answers < batch;
    });
    if (found.size > 1) this.#getsBatches = true;
    else if (found.size === 1) this.#getsBatches ??= false;
    return found;
  }

  /** The message that the server found, whatever its sender made of it; undefined for none. */
  async #get(subject: string, query: object | undefined): Promise<Msg | undefined> {
    const reply = await this.#questions.insist(
      subject,
      query === undefined ? "" : JSON.stringify(query),
    );
    if (isFound(reply)) return reply;
    const status = reply.headers?.code ?? 0;
    if (status === 404) return undefined;
    throw new HsmError("ERR_BROKER", `NATS answered a read with status ${status}`);
  }
}

/** Returns its number when more may follow. Before 2.11 a server knows no batches: it sends one message, and counts no rest. */
function addEntry(found: Map<number, Entry>, stream: StreamName, reply: Msg): number | undefined {
  try {
    const entry = isFound(reply) ? entryOf(stream, reply) : undefined;
    if (entry !== undefined) found.set(entry.seq, entry);
    return reply.headers?.has("Nats-Num-Pending") === true ? entry?.seq : undefined;
  } catch {
    return undefined;
  }
}

/** Whether a message's subject is the one asked for, or one of those that a wildcard stands for. */
function isOn(asked: string, { subject }: StoredMessage): boolean {
  const tokens = subject.split(".");
  const wanted = asked.split(".");
  if (wanted.at(-1) === ">") tokens.splice(wanted.length - 1, Infinity, ">");
  return (
    tokens.length === wanted.length &&
    wanted.every((token, i) => token === "*" || token === tokens[i])
  );
}
