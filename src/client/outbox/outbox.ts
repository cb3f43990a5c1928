/**
 * @module Publishes a client's messages reliably: retries through outages, and leaves the rest to the next
 * process. Duplicates are harmless, because every reader treats identical bytes as one message.
 */
import { describeError, HsmError } from "../../base/errors.js";
import type { Logger } from "../../base/log.js";
import type { SignedMessage } from "../../streams/wire/envelope.js";
import {
  PublishError,
  type Publisher,
  type PublishLimits,
  type Stored,
} from "../../streams/access/publish.js";
import type { StreamName } from "../../streams/wire/subjects.js";
import { pauseInBackground, waitAtMost } from "../../base/util/waiting.js";
import { atMost } from "../deadline.js";
import { forgottenLine, headLine, messageLine, type SessionHead } from "./lines.js";
import { OutboxFile } from "./outbox-file.js";

/** More in flight gains nothing. */
const maxInFlight = 256;
const retryMs = 1000;
/** A message is dropped after this many refusals. A full stream and an outage do not count. */
const maxRefusals = 10;
/** The capacity of the outbox: about 30,000 results. */
const defaultMaxBytes = 32 << 20;
/** The longest wait for a disk write. */
const diskMs = 100;
/**
 * Each message that arrives alone costs every NATS server a sync. So after this many without a pause of `burstMs`, background
 * messages are published together, once in that time.
 */
const maxSingles = 32;
const burstMs = 100;

export interface ClientOutboxOptions {
  readonly publisher: Pick<Publisher, "publish">;
  readonly directory: string;
  /** The name prefix of this client's outbox files. */
  readonly name: string;
  readonly log: Logger;
  readonly mostBytes?: number;
}

interface Delivery {
  readonly message: SignedMessage;
  readonly resolve: (stored: Stored) => void;
  readonly reject: (error: unknown) => void;
  refusals: number;
}

/** The queue for one stream. */
interface StreamQueue {
  readonly queue: Delivery[];
  inFlight: number;
  /** The error while the stream is full. Only one message at a time is then tried. */
  refusal: unknown;
  /** Called when the stream is found to be full. */
  readonly watchers: ((error: unknown) => void)[];
}

export class ClientOutbox {
  readonly #options: ClientOutboxOptions;
  readonly #file: OutboxFile;
  /** Messages that are not known to be stored. */
  readonly #open = new Set<SignedMessage>();
  /** The state of each open session, from which the next process can close it. */
  readonly #heads = new Map<string, SessionHead>();
  readonly #lanes = new Map<string, StreamQueue>();
  readonly #closing = new AbortController();
  #bytes = 0;
  #idle: (() => void)[] = [];
  /** The number of background messages since the last pause, and the time of the newest. */
  #streak = { count: 0, lastMs: -Infinity };
  #burst: NodeJS.Timeout | undefined;

  constructor(options: ClientOutboxOptions) {
    this.#options = options;
    const { directory, name, log } = options;
    this.#file = new OutboxFile({ directory, name, log, needed: () => this.#lines() });
  }

  /** Messages that are not known to be on their streams. */
  get waiting(): number {
    return this.#open.size;
  }

  /** Whether the outbox is over its capacity, so that callers should drop optional messages. */
  get isFull(): boolean {
    return this.#bytes > (this.#options.mostBytes ?? defaultMaxBytes);
  }

  /** Publishes in the background. Resolves once the message is on disk, or after `diskMs`. */
  async enqueue(message: SignedMessage): Promise<void> {
    const kept = this.#keep(message);
    const nowMs = performance.now();
    const count = nowMs < this.#streak.lastMs + burstMs ? this.#streak.count + 1 : 1;
    this.#streak = { count, lastMs: nowMs };
    const delivered = count > maxSingles ? this.#queue(message) : this.#deliver(message);
    delivered.catch((error: unknown) => this.#lost(message, error));
    if (count > maxSingles) this.#burst ??= setTimeout(() => this.#flush(), burstMs).unref();
    await atMost(diskMs, [kept]);
  }

  /** Resolves once the message is stored, without a timeout. @throws HsmError if NATS refuses it repeatedly */
  async publish(message: SignedMessage): Promise<Stored> {
    void this.#keep(message);
    return await this.#deliver(message);
  }

  /**
   * Publishes within `limits`, and resolves once the message is stored. If it is or may be stored, `taken`
   * receives a promise of its certain delivery. Otherwise the message is on no stream, and is discarded.
   * @throws HsmError as `Publisher.publish`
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
        // Its number may be reused only once no later process can publish this request.
        await this.#file.add(forgottenLine(message));
      }
      throw error;
    }
  }

  /** Rejects when the stream is full. */
  refusal(stream: StreamName): Promise<never> {
    const lane = this.#lane(stream);
    return new Promise((_, reject) => {
      if (lane.refusal === undefined) lane.watchers.push(reject);
      else reject(lane.refusal);
    });
  }

  /**
   * Registers an open session, which the next process closes after a crash. The caller may keep updating
   * `head`.
   */
  hold(session: string, head: SessionHead): void {
    this.#heads.set(session, head);
  }

  /** Like `hold`, but also writes the head to disk, for state that no event of this process contains. */
  async note(session: string, head: SessionHead): Promise<void> {
    this.hold(session, head);
    await atMost(diskMs, [this.#file.add(headLine(head))]);
  }

  /** Unregisters a session whose closing event is in the outbox. */
  release(session: string): void {
    this.#heads.delete(session);
  }

  /** Resolves when all messages are stored, or after `timeMs`. */
  async drain(timeMs: number): Promise<void> {
    if (this.#open.size === 0) return;
    this.#flush();
    const idle = new Promise<void>((resolve) => this.#idle.push(resolve));
    await waitAtMost(timeMs, idle);
  }

  /** Messages that are not stored stay on disk for the next process. */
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

  /** Publishes the message after those that are queued for its stream. */
  #deliver(message: SignedMessage): Promise<Stored> {
    const stored = this.#queue(message);
    this.#pump(this.#lane(message.stream));
    return stored;
  }

  #queue(message: SignedMessage): Promise<Stored> {
    return new Promise((resolve, reject) => {
      this.#lane(message.stream).queue.push({ message, resolve, reject, refusals: 0 });
    });
  }

  #flush(): void {
    clearTimeout(this.#burst);
    this.#burst = undefined;
    for (const lane of this.#lanes.values()) this.#pump(lane);
  }

  #lane(stream: StreamName | ""): StreamQueue {
    return this.#lanes.getOrInsertComputed(stream, () => ({
      queue: [],
      inFlight: 0,
      refusal: undefined,
      watchers: [],
    }));
  }

  #pump(lane: StreamQueue): void {
    while (lane.inFlight < (lane.refusal === undefined ? maxInFlight : 1)) {
      const entry = this.#closing.signal.aborted ? undefined : lane.queue.shift();
      if (entry === undefined) return;
      lane.inFlight++;
      void this.#try(lane, entry).finally(() => {
        lane.inFlight--;
        this.#pump(lane);
      });
    }
  }

  async #try(lane: StreamQueue, entry: Delivery): Promise<void> {
    const { message } = entry;
    const { signal } = this.#closing;
    try {
      const stored = await this.#options.publisher.publish(message, {
        timeoutMs: Infinity,
        signal,
      });
      lane.refusal = undefined;
      lane.watchers.length = 0;
      this.#settle(message);
      entry.resolve(stored);
    } catch (error) {
      if (signal.aborted) {
        entry.reject(error);
        return;
      }
      this.#refused(lane, entry, error);
      await pauseInBackground(retryMs, signal);
    }
  }

  #refused(lane: StreamQueue, entry: Delivery, error: unknown): void {
    const { stream } = entry.message;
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
      for (const notify of lane.watchers.splice(0)) notify(error);
      // Requeue at the front, to keep the order of the chain.
      lane.queue.unshift(entry);
      return;
    }
    if (code !== "ERR_BROKER_UNREACHABLE") entry.refusals += 1;
    if (entry.refusals < maxRefusals) lane.queue.push(entry);
    else {
      this.#settle(entry.message);
      entry.reject(error);
    }
  }
}
