/**
 * @module Publishing into a stream: pipelined, acknowledged, and repeated with identical bytes
 * until the stream has the message or the deadline has come. Same durability as the library's
 * `js.publish` at a fifth of its processor time.
 */
import { randomUUID } from "node:crypto";
import type { Msg, NatsConnection } from "nats";
import { HsmError, type HsmErrorCode } from "../errors.js";
import { readAck, type NotTaken } from "./acks.js";
import { isConnected, obstacleOf, onPublishDenied } from "./connection.js";
import { messageHeaders, type SignedMessage } from "./envelope.js";
import { linkOf, type Doubt } from "./link.js";
import type { StreamReader } from "./read.js";

/** Where the stream has the message. */
export interface Stored {
  readonly seq: number;
}

export interface PublishLimits {
  /** Default 15 s. */
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal;
}

/** What `publish` rejects with, whatever the code. */
export class PublishError extends HsmError {
  /**
   * False: the stream does not have the message, and will not get it from this publication. True: it may have it, or
   * get it yet, for a server that has not answered can still hold a try of it.
   */
  readonly mayBeStored: boolean;

  constructor(code: HsmErrorCode, message: string, mayBeStored: boolean, options?: ErrorOptions) {
    super(code, message, options);
    this.mayBeStored = mayBeStored;
  }
}

interface Waiting {
  readonly message: SignedMessage;
  /** Both of the clock that nobody sets. */
  readonly deadline: number;
  retryAt: number;
  /** When the newest try was sent; 0 once that is refused. */
  sentAt: number;
  /** Tries that no server has refused, as far as is known: any of them may be stored. */
  open: number;
  /** Refusals in a row. */
  refusals: number;
  /** The newest one. */
  refusal: NotTaken | undefined;
  /** Since when there is no room for it. */
  noRoomSince: number | undefined;
  /** How often an earlier try was given up for lost, and when the next one is. */
  renewals: number;
  renewAt: number | undefined;
  readonly resolve: (stored: Stored) => void;
  readonly reject: (error: PublishError) => void;
  readonly signal: AbortSignal | undefined;
}

const tryMs = 1500;
const sweepMs = 100;
/**
 * A stream without a leader is asked by the message that has waited longest, so often at least where nobody answers, and
 * where servers refuse. The others follow when it is stored.
 */
const silentProbeMs = 500;
const refusedProbeMs = 200;
/** Without an acknowledgement for so long, a stream may have lost what it was sent. */
const pauseMs = 1000;
const defaultTimeoutMs = 15_000;
/** A stream elects another leader meanwhile, whose server may have room. */
const noRoomMs = 10_000;
/**
 * A server that was the leader remembers the ids of messages that it lost together with its lead, until 2.10 for two
 * minutes: after this time, doubled with each, the message goes by a new id. At worst it is stored twice.
 */
const lostMs = 1000;
const closedText = "the connection to NATS was closed";

/** One per connection. */
export class Publisher {
  readonly #connection: NatsConnection;
  readonly #reader: StreamReader;
  readonly #inbox: string;
  readonly #doubt: Doubt | undefined;
  readonly #waiting = new Map<string, Waiting>();
  /** By stream, when it took something last. */
  readonly #takenMs = new Map<string, number>();
  /** Runs while something waits. */
  #sweeper: NodeJS.Timeout | undefined;
  #isClosed = false;

  constructor(connection: NatsConnection, reader: StreamReader, name: string) {
    this.#connection = connection;
    this.#reader = reader;
    this.#inbox = `_INBOX_${name}.${randomUUID()}`;
    connection.subscribe(`${this.#inbox}.*`, {
      callback: (error, reply) => {
        if (error === null) this.#acknowledge(reply);
      },
    });
    onPublishDenied(connection, (subject) => this.#denied(subject));
    const link = linkOf(connection);
    this.#doubt = link?.doubt();
    link?.onBack(() => {
      for (const waiting of this.#waiting.values()) waiting.retryAt = 0;
      if (this.#waiting.size > 0) this.#sweep();
    });
  }

  /** Messages published and not yet acknowledged. */
  get pending(): number {
    return this.#waiting.size;
  }

  /**
   * Resolves when the stream has the message, now or from an earlier try. Whatever passes is waited for until the
   * deadline: a lost connection, a server that is silent, an election.
   * @throws PublishError `ERR_BROKER_UNREACHABLE` (no acknowledgement before the deadline),
   * `ERR_STREAM_FULL`, `ERR_CONFLICT` (the subject holds another message), `ERR_BROKER`, `ERR_ABORTED`
   */
  publish(message: SignedMessage, options: PublishLimits = {}): Promise<Stored> {
    return new Promise((resolve, reject) => {
      if (this.#isClosed || options.signal?.aborted === true) {
        const reason = this.#isClosed ? closedText : "the caller cancelled the operation";
        reject(new PublishError("ERR_ABORTED", reason, false));
        return;
      }
      // Subscribers see the reply subject, and NATS lets them send bytes to any subject that they can guess.
      const id = randomUUID();
      const deadline = performance.now() + (options.timeoutMs ?? defaultTimeoutMs);
      const waiting: Waiting = {
        message,
        deadline,
        retryAt: 0,
        sentAt: 0,
        open: 0,
        refusals: 0,
        refusal: undefined,
        noRoomSince: undefined,
        renewals: 0,
        renewAt: undefined,
        resolve,
        reject,
        signal: options.signal,
      };
      this.#waiting.set(id, waiting);
      this.#sweeper ??= setInterval(() => this.#sweep(), sweepMs).unref();
      this.#send(id, waiting);
    });
  }

  close(): void {
    this.#isClosed = true;
    clearInterval(this.#sweeper);
    for (const id of this.#waiting.keys()) this.#fail(id, "ERR_ABORTED", closedText);
  }

  #send(id: string, waiting: Waiting): void {
    // The library would keep every try of an outage in memory and send them all at its end.
    if (!isConnected(this.#connection) && !this.#connection.isClosed()) return;
    const now = performance.now();
    if (waiting.renewAt !== undefined && now >= waiting.renewAt) {
      waiting.renewals += 1;
      waiting.renewAt = undefined;
    }
    waiting.retryAt = now + (this.#isOldest(waiting) ? silentProbeMs : tryMs);
    const { message, renewals } = waiting;
    try {
      this.#connection.publish(message.subject, message.payload, {
        reply: `${this.#inbox}.${id}`,
        headers: messageHeaders(message, renewals),
      });
      waiting.open += 1;
      waiting.sentAt = now;
      this.#doubt?.asked();
    } catch (cause) {
      this.#fail(id, "ERR_BROKER_UNREACHABLE", "cannot publish to NATS", { cause });
    }
  }

  #acknowledge(reply: Msg): void {
    const id = reply.subject.slice(this.#inbox.length + 1);
    const waiting = this.#waiting.get(id);
    if (waiting === undefined) return;
    const { stream } = waiting.message;
    const ack = readAck(reply);
    if (ack === undefined) return;
    const isOfLeader = !("refusal" in ack && /^(passing|in process)$/.test(ack.refusal));
    if (isOfLeader) this.#doubt?.answered();
    if ("refusal" in ack) {
      this.#refused(id, waiting, ack);
    } else if (ack.stream !== stream) {
      this.#fail(id, "ERR_BROKER", `expected an ack of ${stream}, got one of ${ack.stream}`);
    } else {
      this.#reader.hasReached(ack.stream, ack.seq);
      this.#succeed(id, ack.seq);
      this.#goOn(ack.stream);
    }
  }

  /** Of those that wait for its stream. */
  #isOldest(waiting: Waiting): boolean {
    const { stream } = waiting.message;
    for (const one of this.#waiting.values())
      if (one.message.stream === stream) return one === waiting;
    return false;
  }

  /** The stream has taken a message: after a pause it is sent at once what it has not answered. */
  #goOn(stream: string): void {
    const now = performance.now();
    const isAfterPause = now - (this.#takenMs.get(stream) ?? 0) > pauseMs;
    this.#takenMs.set(stream, now);
    if (!isAfterPause) return;
    for (const waiting of this.#waiting.values()) {
      if (waiting.message.stream !== stream) continue;
      // What was sent just now may have come too early, or its answer is on the way.
      waiting.retryAt = Math.min(waiting.retryAt, waiting.sentAt + silentProbeMs);
    }
  }

  #refused(id: string, waiting: Waiting, refused: NotTaken): void {
    const now = performance.now();
    const { refusal } = refused;
    waiting.refusal = refused;
    waiting.sentAt = 0;
    const mostMs = this.#isOldest(waiting) ? refusedProbeMs : tryMs;
    waiting.retryAt = now + Math.min(mostMs, sweepMs * 2 ** waiting.refusals);
    waiting.refusals += 1;
    // Other servers may have what one has no room for, and what is in process is a try of ours.
    if (refusal !== "no room" && refusal !== "in process") waiting.open -= 1;
    if (refusal === "in process") waiting.renewAt ??= now + lostMs * 2 ** waiting.renewals;
    if (refusal === "no room") waiting.noRoomSince ??= now;
    if (refusal === "occupied" || refusal === "full") void this.#look(id, waiting, refusal);
    if (refusal === "final") this.#giveUp(id, waiting);
  }

  /** "Cannot store" may mean that an earlier try of ours is already there. */
  async #look(id: string, waiting: Waiting, refusal: "occupied" | "full"): Promise<void> {
    const { stream, subject, hash } = waiting.message;
    let there;
    try {
      there = stream === "" ? undefined : await this.#reader.last(stream, subject);
    } catch {
      // Not known yet: the next try asks again, until the deadline.
      return;
    }
    if (!this.#waiting.has(id)) return;
    if (there?.hash === hash) {
      this.#succeed(id, there.seq);
    } else if (refusal === "full") {
      this.#giveUp(id, waiting);
    } else if (there !== undefined) {
      // Without anything there, the server that looked is behind the one that refused.
      waiting.open = 0;
      this.#fail(id, "ERR_CONFLICT", `${subject} already holds another message`);
    }
  }

  #denied(subject: string): void {
    for (const [id, waiting] of this.#waiting) {
      if (waiting.message.subject !== subject) continue;
      waiting.open -= 1;
      this.#fail(id, "ERR_BROKER", `NATS does not permit this login to publish to ${subject}`);
    }
  }

  #sweep(): void {
    if (this.#waiting.size === 0) {
      clearInterval(this.#sweeper);
      this.#sweeper = undefined;
    }
    const now = performance.now();
    for (const [id, waiting] of this.#waiting) {
      const { signal, deadline, noRoomSince = Infinity, retryAt } = waiting;
      if (signal?.aborted === true) {
        this.#fail(id, "ERR_ABORTED", "the caller cancelled the operation");
      } else if (now >= deadline || now >= noRoomSince + noRoomMs) {
        this.#giveUp(id, waiting);
      } else if (now >= retryAt) {
        this.#send(id, waiting);
      }
    }
  }

  #succeed(id: string, seq: number): void {
    this.#waiting.get(id)?.resolve({ seq });
    this.#waiting.delete(id);
  }

  /** With what the servers said last. */
  #giveUp(id: string, { message, refusal, noRoomSince }: Waiting): void {
    const { stream } = message;
    const said = refusal === undefined ? "" : ` (${refusal.reason})`;
    if (refusal?.refusal === "final") {
      const isTooLong = /exceeds maximum|too? large/.test(refusal.reason);
      const advice = isTooLong ? "; to allow longer messages, run thsm provision --grow" : "";
      this.#fail(id, "ERR_BROKER", `${stream} refused a message: ${refusal.reason}${advice}`);
    } else if (refusal?.refusal === "full" || noRoomSince !== undefined) {
      const text = /no space left/.test(said)
        ? `the disk of a NATS server is full${said}: free some space there, then restart nats-server`
        : `${stream} is full${said}: export and rotate it, or raise its limit`;
      this.#fail(id, "ERR_STREAM_FULL", text);
    } else {
      const obstacle = obstacleOf(this.#connection);
      const text = `no acknowledgement from ${stream} in time${said}${obstacle === undefined ? "" : `: ${obstacle}`}`;
      this.#fail(id, "ERR_BROKER_UNREACHABLE", text);
    }
  }

  #fail(id: string, code: HsmErrorCode, text: string, options?: ErrorOptions): void {
    const waiting = this.#waiting.get(id);
    waiting?.reject(new PublishError(code, text, waiting.open > 0, options));
    this.#waiting.delete(id);
  }
}
