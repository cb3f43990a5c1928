/**
 * @module From a client to its streams: everything that it has said is published for as long as that takes, through
 * outages, and by the next process if need be. Every reader takes identical bytes that are stored twice as one message.
 */
import { setTimeout as delay } from "node:timers/promises";
import { describeError, HsmError } from "../../errors.js";
import type { Logger } from "../../log.js";
import type { SignedMessage } from "../../streams/envelope.js";
import {
  PublishError,
  type Publisher,
  type PublishLimits,
  type Stored,
} from "../../streams/publish.js";
import type { StreamName } from "../../streams/subjects.js";
import { atMost } from "../deadline.js";
import { forgottenLine, headLine, messageLine, type SessionHead } from "./lines.js";
import { OutboxFile } from "./outbox-file.js";

/** More in flight gains nothing. */
const mostInFlight = 256;
const restMs = 1000;
/** A message that is refused so often, for whatever but a lack of room, will always be. */
const mostRefusals = 10;
/** What waits at most: some 30,000 results. */
const defaultMostBytes = 32 << 20;
/** A disk that takes longer is not waited for. */
const diskMs = 100;

export interface ClientOutboxOptions {
  readonly publisher: Pick<Publisher, "publish">;
  readonly directory: string;
  /** What this client's files there are called. */
  readonly name: string;
  readonly log: Logger;
  readonly mostBytes?: number;
}

/** A message on its way. */
interface Sent {
  readonly message: SignedMessage;
  readonly resolve: (stored: Stored) => void;
  readonly reject: (error: unknown) => void;
  refusals: number;
}

/** What waits for one stream, in order. */
interface Lane {
  readonly queue: Sent[];
  inFlight: number;
  /** Why it has no room; one message at a time tries whether it has again. */
  refusal: unknown;
  /** Who wants to hear of a refusal. */
  readonly watchers: ((error: unknown) => void)[];
}

export class ClientOutbox {
  readonly #options: ClientOutboxOptions;
  readonly #file: OutboxFile;
  /** Messages that are not known to be stored. */
  readonly #open = new Set<SignedMessage>();
  /** Of each open session its newest event: who closes it continues from there. */
  readonly #heads = new Map<string, SessionHead>();
  readonly #lanes = new Map<string, Lane>();
  readonly #closing = new AbortController();
  #bytes = 0;
  #idle: (() => void)[] = [];

  constructor(options: ClientOutboxOptions) {
    this.#options = options;
    const { directory, name, log } = options;
    this.#file = new OutboxFile({ directory, name, log, needed: () => this.#lines() });
  }

  /** Messages that are not known to be on their streams. */
  get waiting(): number {
    return this.#open.size;
  }

  /** So much waits that what can be left out should be. */
  get isFull(): boolean {
    return this.#bytes > (this.#options.mostBytes ?? defaultMostBytes);
  }

  /** Resolves once the message outlasts this process, as far as the disk takes it soon. It is published then. */
  async say(message: SignedMessage): Promise<void> {
    const kept = this.#keep(message);
    this.#deliver(message).catch((error: unknown) => this.#lost(message, error));
    await atMost(diskMs, [kept]);
  }

  /** Resolves once the stream has the message, however long that takes. @throws HsmError when it is always refused */
  async publish(message: SignedMessage): Promise<Stored> {
    void this.#keep(message);
    return await this.#deliver(message);
  }

  /**
   * Publishes what may be given up: resolves once it is stored. `taken` is called when it is, or may be, with what settles
   * once it is for certain.
   * @throws HsmError as the publisher; unless `taken` was called, the message is forgotten, and on no stream
   */
  async ask(
    message: SignedMessage,
    limits: PublishLimits,
    taken: (delivered: Promise<unknown>) => void,
  ): Promise<void> {
    const { publisher } = this.#options;
    void this.#keep(message);
    try {
      await publisher.publish(message, limits);
      taken(Promise.resolve());
      this.#settle(message);
    } catch (error) {
      if (!(error instanceof PublishError) || error.mayBeStored) {
        const delivered = this.#deliver(message);
        delivered.catch((cause: unknown) => this.#lost(message, cause));
        taken(delivered);
      } else {
        this.#settle(message);
        // Its number is free for another request only when no later process can publish this one.
        await this.#file.add(forgottenLine(message));
      }
      throw error;
    }
  }

  /** Rejects when the stream has no room. */
  refusal(stream: StreamName): Promise<never> {
    const lane = this.#lane(stream);
    return new Promise((_, reject) => {
      if (lane.refusal === undefined) lane.watchers.push(reject);
      else reject(lane.refusal);
    });
  }

  /** The session is open: should this process die, the next one closes it. Its head may go on changing. */
  hold(session: string, head: SessionHead): void {
    this.#heads.set(session, head);
  }

  /** As `hold`, for what stands in no event of this process. Resolves once it outlasts it. */
  async note(session: string, head: SessionHead): Promise<void> {
    this.hold(session, head);
    await atMost(diskMs, [this.#file.add(headLine(head))]);
  }

  /** The session's end is said. */
  release(session: string): void {
    this.#heads.delete(session);
  }

  /** Resolves when all is stored, or the time is over. */
  async drain(timeMs: number): Promise<void> {
    if (this.#open.size === 0) return;
    const idle = new Promise<void>((resolve) => this.#idle.push(resolve));
    await Promise.race([idle, delay(timeMs, undefined, { ref: false })]);
  }

  /** What is not stored stays on disk, and the next process goes on. */
  async close(): Promise<void> {
    const { log } = this.#options;
    this.#closing.abort();
    if (this.#open.size > 0)
      log.warn(
        { event: "left-for-the-next-process", messages: this.#open.size },
        "unpublished messages remain in the outbox for the next process",
      );
    await this.#file.close();
  }

  #keep(message: SignedMessage): Promise<void> {
    this.#open.add(message);
    this.#bytes += message.payload.length;
    return this.#file.add(messageLine(message));
  }

  #settle(message: SignedMessage): void {
    if (!this.#open.delete(message)) return;
    this.#bytes -= message.payload.length;
    if (this.#open.size > 0) return;
    for (const resolve of this.#idle.splice(0)) resolve();
  }

  #lost({ stream, subject }: SignedMessage, error: unknown): void {
    if (this.#closing.signal.aborted) return;
    this.#options.log.error(
      { event: "message-lost", stream, subject, error: describeError(error) },
      "message lost: NATS refused it repeatedly",
    );
  }

  #lines(): string {
    return [...[...this.#open].map(messageLine), ...[...this.#heads.values()].map(headLine)].join(
      "",
    );
  }

  #deliver(message: SignedMessage): Promise<Stored> {
    return new Promise((resolve, reject) => {
      const lane = this.#lane(message.stream);
      lane.queue.push({ message, resolve, reject, refusals: 0 });
      this.#pump(lane);
    });
  }

  #lane(stream: StreamName | ""): Lane {
    let lane = this.#lanes.get(stream);
    if (lane === undefined) {
      lane = { queue: [], inFlight: 0, refusal: undefined, watchers: [] };
      this.#lanes.set(stream, lane);
    }
    return lane;
  }

  #pump(lane: Lane): void {
    while (lane.inFlight < (lane.refusal === undefined ? mostInFlight : 1)) {
      const sent = this.#closing.signal.aborted ? undefined : lane.queue.shift();
      if (sent === undefined) return;
      lane.inFlight++;
      void this.#try(lane, sent).finally(() => {
        lane.inFlight--;
        this.#pump(lane);
      });
    }
  }

  async #try(lane: Lane, sent: Sent): Promise<void> {
    const { message } = sent;
    const { signal } = this.#closing;
    try {
      const stored = await this.#options.publisher.publish(message, {
        timeoutMs: Infinity,
        signal,
      });
      lane.refusal = undefined;
      lane.watchers.length = 0;
      this.#settle(message);
      sent.resolve(stored);
    } catch (error) {
      if (signal.aborted) {
        sent.reject(error);
        return;
      }
      this.#refused(lane, sent, error);
      await delay(restMs, undefined, { signal, ref: false }).catch(() => undefined);
    }
  }

  #refused(lane: Lane, sent: Sent, error: unknown): void {
    const { stream } = sent.message;
    const code = error instanceof HsmError ? error.code : "ERR_INTERNAL";
    if (code === "ERR_STREAM_FULL") {
      if (lane.refusal === undefined) {
        const facts = { stream, waiting: lane.queue.length + 1, error: describeError(error) };
        this.#options.log.warn(
          { event: "the-stream-has-no-room", ...facts },
          "the stream is full; retrying",
        );
      }
      lane.refusal = error;
      for (const tell of lane.watchers.splice(0)) tell(error);
      // The chain's order is kept for it.
      lane.queue.unshift(sent);
      return;
    }
    if (code !== "ERR_BROKER_UNREACHABLE") sent.refusals += 1;
    if (sent.refusals < mostRefusals) lane.queue.push(sent);
    else {
      this.#settle(sent.message);
      sent.reject(error);
    }
  }
}
