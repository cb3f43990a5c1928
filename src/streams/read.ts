/**
 * @module Reading a stream by direct get: no consumer, no trace in the server. The way that every
 * role replays history.
 */
import { setTimeout as delay } from "node:timers/promises";
import { createInbox, type Msg, type NatsConnection } from "nats";
import { HsmError } from "../errors.js";
import { inboxPrefixOf, onPublishDenied } from "./connection.js";
import { assembleMessage, signatureOf, type StoredMessage } from "./envelope.js";
import { linkOf, type Doubt } from "./link.js";
import type { Room } from "./room.js";
import { parseSubject, streamNames, type StreamName } from "./subjects.js";

const tryMs = 2000;
/**
 * Any server may have been asked, also one that is cut off: what takes so many times longer than usual is asked again
 * meanwhile, at first after this time at least.
 */
const hedgeFactor = 4;
const leastHedgeMs = 50;
/** A stream that has lost its leader without warning has another one after so long. */
const patienceMs = 10_000;
/** Before asking again where no stream listens, at first and at most: it is being created, or elects its leader. */
const electionMs = 100;
const mostElectionMs = 500;
/** A replay asks for so many at once, and has twice as many in flight: more of THSM_KEY, whose messages are short. */
const mostAtOnce = 32;
const mostKeysAtOnce = 128;
/** How often, and from what pause on, a server that is behind the others is asked again. */
const lagTries = 8;
const lagMs = 5;

/** What stands at a sequence number: a message, or bytes that are none of ours. */
export type Entry =
  | { readonly seq: number; readonly message: StoredMessage }
  | { readonly seq: number; readonly junk: HsmError };

/** A stream as a whole, by the server's word. */
export interface StreamState {
  /** When it was made; another time means another stream of the same name. */
  readonly created: string;
  readonly first: number;
  readonly last: number;
  /** Each subject has one message, for ever. */
  readonly isWriteOnce?: boolean;
  readonly room?: Room;
}

/** Of JetStream's API: there is no such stream. */
const streamNotFound = 10059;
const tooManyRequests = 429;

/** What became of a question to the server. */
type Reply = Msg | "denied" | "silence";

type Pending = Entry | Promise<Entry | undefined>;

interface Question {
  readonly subject: string;
  readonly settle: (reply: Reply) => void;
}

/**
 * One per connection. Asks by an inbox of its own: the library's `request` takes a stored message
 * that its sender began with a status line for the server's own "503", and one such message would
 * stop every replay.
 */
export class StreamReader {
  readonly #connection: NatsConnection;
  readonly #inbox: string;
  readonly #questions = new Map<string, Question>();
  /** By stream, how far it has got for certain, whatever a server that is behind says. */
  readonly #reached = new Map<string, number>();
  readonly #doubt: Doubt | undefined;
  #isListening = false;
  /** Until one has brought a single message: of an old server, or to an auditor, whose account gets one answer a question. */
  #getsBatches = true;
  #count = 0;
  /** What an answer takes, exponentially weighted. */
  #usualMs = 0;

  constructor(connection: NatsConnection) {
    this.#connection = connection;
    this.#inbox = createInbox(inboxPrefixOf(connection));
    const link = linkOf(connection);
    this.#doubt = link?.doubt();
    link?.onBack(() => {
      for (const { settle } of this.#questions.values()) settle("silence");
    });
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
    if ((await this.nextEntry(stream, ">", seq + 1)) !== undefined) return undefined;
    throw new HsmError("ERR_BROKER_UNREACHABLE", `NATS does not show message ${seq} of ${stream}`);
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
    const reply = await this.#insist(`$JS.API.STREAM.INFO.${stream}`, "", this.#doubt);
    const state = parseState(reply);
    if (state === "none") return undefined;
    if (state !== undefined) return state;
    throw new HsmError("ERR_BROKER", `NATS does not say how ${stream} stands`);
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
    const isBatch = first < last && this.#getsBatches;
    const found = isBatch ? await this.#batch(stream, first, last) : undefined;
    if (found?.size === 1) this.#getsBatches = false;
    const stretch: Pending[] = [];
    for (let seq = first; seq <= last; seq++) {
      const pending = found?.get(seq) ?? this.at(stream, seq);
      // Awaited in its turn; until then a failure must not count as unhandled.
      if (pending instanceof Promise) pending.catch(() => undefined);
      stretch.push(pending);
    }
    return stretch;
  }

  /** What one question brings, by number, until the server ends or pauses. Never fails. */
  #batch(stream: StreamName, first: number, last: number): Promise<Map<number, Entry>> {
    return new Promise((resolve) => {
      const id = (++this.#count).toString(36);
      const subject = `$JS.API.DIRECT.GET.${stream}`;
      const batch = last - first + 1;
      const found = new Map<number, Entry>();
      const end = (): void => {
        clearTimeout(timer);
        this.#questions.delete(id);
        resolve(found);
      };
      let sizeBefore = 0;
      // After the socket has had its turn: it may be this process that was busy.
      const look = (): void => {
        if (found.size === sizeBefore || !this.#questions.has(id)) end();
        else timer.refresh();
        sizeBefore = found.size;
      };
      const timer = setTimeout(() => setImmediate(look), this.#hedgeMs);
      const settle = (reply: Reply): void => {
        const seq = typeof reply === "string" ? undefined : addEntry(found, stream, reply);
        if (seq === undefined || seq >= last || found.size >= batch) end();
      };
      this.#questions.set(id, { subject, settle });
      if (!this.#send(id, subject, JSON.stringify({ seq: first, batch }))) end();
    });
  }

  /** The message that the server found, whatever its sender made of it; undefined for none. */
  async #get(subject: string, query: object | undefined): Promise<Msg | undefined> {
    const reply = await this.#insist(subject, query === undefined ? "" : JSON.stringify(query));
    if (isFound(reply)) return reply;
    const status = reply.headers?.code ?? 0;
    if (status === 404) return undefined;
    throw new HsmError("ERR_BROKER", `NATS answered a read with status ${status}`);
  }

  /** What the server answers, asked again while nobody is there who can. */
  async #insist(subject: string, payload: string, doubt?: Doubt): Promise<Msg> {
    const deadline = performance.now() + patienceMs;
    for (let attempt = 1; ; attempt++) {
      doubt?.asked();
      const reply = await this.#ask(subject, payload);
      if (reply === "denied") throw new HsmError("ERR_BROKER", `not permitted to read ${subject}`);
      if (reply !== "silence" && !isPassing(reply)) {
        doubt?.answered();
        return reply;
      }
      if (performance.now() >= deadline || this.#connection.isClosed()) {
        const reason =
          reply === "silence"
            ? "NATS does not answer reads"
            : "NATS has no such stream, or chooses its leader; a new cluster needs `thsm provision` once";
        throw new HsmError("ERR_BROKER_UNREACHABLE", `${reason} (${subject})`);
      }
      if (reply !== "silence") await delay(Math.min(mostElectionMs, electionMs * attempt));
    }
  }

  #ask(subject: string, payload: string): Promise<Reply> {
    return new Promise((resolve) => {
      const id = (++this.#count).toString(36);
      let hedge: NodeJS.Timeout | undefined;
      let sentMs = 0;
      const settle = (reply: Reply): void => {
        clearTimeout(timer);
        clearTimeout(hedge);
        if (reply !== "silence") this.#usualMs += (performance.now() - sentMs - this.#usualMs) / 16;
        this.#questions.delete(id);
        resolve(reply);
      };
      const timer = setTimeout(() => settle("silence"), tryMs);
      const send = (nextMs: number): void => {
        sentMs = performance.now();
        if (this.#send(id, subject, payload)) hedge = setTimeout(() => send(2 * nextMs), nextMs);
        else settle("silence");
      };
      this.#questions.set(id, { subject, settle });
      send(this.#hedgeMs);
    });
  }

  get #hedgeMs(): number {
    return Math.max(leastHedgeMs, hedgeFactor * this.#usualMs);
  }

  /** False when the connection is closed. */
  #send(id: string, subject: string, payload: string): boolean {
    try {
      this.#listen();
      this.#connection.publish(subject, payload, { reply: `${this.#inbox}.${id}` });
      return true;
    } catch {
      return false;
    }
  }

  #listen(): void {
    if (this.#isListening) return;
    this.#connection.subscribe(`${this.#inbox}.*`, {
      callback: (error, reply) => {
        if (error !== null) return;
        this.#questions.get(reply.subject.slice(this.#inbox.length + 1))?.settle(reply);
      },
    });
    onPublishDenied(this.#connection, (denied) => {
      for (const { subject, settle } of this.#questions.values()) {
        if (subject === denied) settle("denied");
      }
    });
    this.#isListening = true;
  }
}

/** The server puts a sequence number on all that it found, and on nothing else. */
function isFound(reply: Msg): boolean {
  return reply.headers?.has("Nats-Sequence") === true;
}

/** What a server says that cannot answer now: it has no leader, or too much to do. */
function isPassing(reply: Msg): boolean {
  if (isFound(reply)) return false;
  const { code = 0 } = reply.headers ?? {};
  if (code !== 0) return code === tooManyRequests || code >= 500;
  try {
    const { error } = reply.json<{ error?: { code?: number } }>();
    return error?.code !== undefined && error.code >= 500;
  } catch {
    return false;
  }
}

/** Undefined for what says nothing of a stream. */
function parseState(reply: Msg): StreamState | "none" | undefined {
  interface Info {
    created?: unknown;
    config?: { max_bytes?: unknown; max_msgs_per_subject?: unknown };
    state?: { first_seq?: unknown; last_seq?: unknown; first_ts?: unknown; bytes?: unknown };
    error?: { err_code?: unknown };
  }
  try {
    const { created, config, state, error } = reply.json<Info>();
    if (error?.err_code === streamNotFound) return "none";
    const { first_seq: first, last_seq: last, first_ts: since, bytes } = state ?? {};
    const { max_bytes: maxBytes } = config ?? {};
    const isMeasured =
      typeof bytes === "number" && typeof maxBytes === "number" && typeof since === "string";
    const room = isMeasured ? { room: { bytes, maxBytes, since } } : {};
    const isWhole =
      typeof created === "string" && typeof first === "number" && typeof last === "number";
    const isWriteOnce = config?.max_msgs_per_subject === 1;
    return isWhole ? { created, first, last, isWriteOnce, ...room } : undefined;
  } catch {
    return undefined;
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

function entryOf(stream: StreamName, reply: Msg | undefined): Entry | undefined {
  if (reply === undefined) return undefined;
  try {
    const message = storedFromHeaders(stream, reply);
    return { seq: message.seq, message };
  } catch (error) {
    if (!(error instanceof HsmError)) throw error;
    return { seq: sequenceOf(reply), junk: error };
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

function storedFromHeaders(stream: StreamName, reply: Msg): StoredMessage {
  const from = reply.headers?.last("Nats-Stream");
  if (from !== stream) {
    throw new HsmError("ERR_BROKER", `expected a message of ${stream}, got one of ${from}`);
  }
  const subject = reply.headers?.last("Nats-Subject") ?? "";
  parseSubject(subject);
  const signed = assembleMessage(stream, subject, reply.data, signatureOf(reply.headers));
  const time = reply.headers?.last("Nats-Time-Stamp") ?? "";
  return { ...signed, seq: sequenceOf(reply), time };
}

function sequenceOf(reply: Msg): number {
  const seq = Number(reply.headers?.last("Nats-Sequence"));
  if (!Number.isSafeInteger(seq) || seq < 1) {
    throw new HsmError("ERR_BROKER", "NATS answered without a sequence number");
  }
  return seq;
}
