/**
 * @module Follows a stream from its beginning or from a snapshot, in order and without gaps. Hints announce new
 * messages. A poll finds those whose hint was lost or never sent.
 */
import type { NatsConnection, Subscription } from "nats";
import { describeError, HsmError } from "../../base/errors.js";
import type { Logger } from "../../base/log.js";
import { every } from "../../base/util/every.js";
import type { StoredMessage } from "../wire/envelope.js";
import { linkOf } from "../connection/link.js";
import { hintedSeq } from "./hints.js";
import type { Entry, StreamReader } from "./read.js";
import { storedSubject, type StreamName } from "../wire/subjects.js";
import type { Snapshots } from "../files/snapshots.js";

const pollMs = 5000;
/** A replica may receive a message slightly later than its hint. */
const lagMs = 100;
/** Each node publishes an event for a step of a change. One read serves those that come together. */
const gatherMs = 10;
/** The same after a hint whose number the stream has not reached. It bounds the requests that a flood of hints causes. */
const doubtMs = 40;

export interface FollowOptions {
  readonly connection: NatsConnection;
  readonly reader: StreamReader;
  readonly stream: StreamName;
  /** The filter that the stream captures, e.g. `thsm.v1.key.>`. */
  readonly filter: string;
  readonly log: Logger;
  /**
   * Returns the stream's authoritative last sequence number. By default any server is asked, and it may lag.
   */
  readonly end?: () => Promise<number>;
  /** Restores the state before the first message is applied, and saves it from time to time. */
  readonly snapshots?: Pick<Snapshots, "resume" | "note" | "saveIfDue" | "close"> | undefined;
  /** Called in stream order, one at a time. A rejection is logged and skipped, never fatal. */
  readonly apply: (message: StoredMessage) => Promise<void> | void;
}

export class StreamFollower {
  readonly #options: FollowOptions;
  readonly #subscription: Subscription;
  readonly #stopPolling: () => void;
  #recheck: NodeJS.Timeout | undefined;
  #applied = 0;
  /** The highest number in the hints that are being gathered. */
  #hinted = 0;
  #gathering: NodeJS.Timeout | undefined;
  /** The same in the earlier hints, until the recheck. */
  #awaited = 0;
  #running: Promise<void> | undefined;
  #hasResumed = false;
  #closed = false;
  /** How far the next run must read: 0 if none is due, and Infinity for the end that `end` reports. */
  #wanted = 0;

  constructor(options: FollowOptions) {
    this.#options = options;
    this.#subscription = options.connection.subscribe(storedSubject(options.filter), {
      callback: (error, hint) => this.#takeHint(error === null ? hintedSeq(hint.data) : undefined),
    });
    linkOf(options.connection)?.onReconnect(() => this.#notify());
    this.#stopPolling = every(pollMs, () => this.#notify());
  }

  /** Sequence number of the last message applied. */
  get applied(): number {
    return this.#applied;
  }

  /**
   * Resolves when everything that the stream held at the time of the call has been applied.
   * @throws HsmError `ERR_BROKER_UNREACHABLE`, `ERR_AUDIT_MISMATCH` when the stream has become
   * shorter than what was read from it
   */
  async catchUp(): Promise<void> {
    // A read in progress may have fetched the last sequence number before the caller's message was stored.
    this.#wanted = Infinity;
    await this.#running?.catch(() => undefined);
    // A run that has begun meanwhile reads to the end.
    if (this.#running === undefined) this.#wanted = Infinity;
    await this.#run();
  }

  /** Stops at once. Resolves when a snapshot that is being written is on disk. */
  async close(): Promise<void> {
    this.#closed = true;
    this.#stopPolling();
    clearTimeout(this.#gathering);
    clearTimeout(this.#recheck);
    this.#subscription.unsubscribe();
    await this.#options.snapshots?.close();
  }

  /** A false number cannot make it skip or reorder entries. At worst, it reads an entry that the leader has lost. */
  #takeHint(seq: number = Infinity): void {
    if (seq <= this.#applied) return;
    this.#hinted = Math.max(this.#hinted, seq);
    const waitMs = this.#awaited > this.#applied ? doubtMs : gatherMs;
    this.#gathering ??= setTimeout(() => this.#readHinted(), waitMs).unref();
  }

  #readHinted(): void {
    const seq = this.#hinted;
    [this.#hinted, this.#gathering] = [0, undefined];
    if (seq <= this.#applied) return;
    this.#awaited = Math.max(this.#awaited, seq);
    this.#notify(seq);
    clearTimeout(this.#recheck);
    this.#recheck = setTimeout(() => {
      if (this.#awaited > this.#applied) this.#notify();
      this.#awaited = 0;
    }, lagMs).unref();
  }

  #notify(seq: number = Infinity): void {
    if (this.#closed) return;
    this.#wanted = Math.max(this.#wanted, seq);
    this.#run().catch((error: unknown) => {
      const { log, stream } = this.#options;
      if (!this.#closed)
        log.warn(
          { event: "cannot-follow-stream", stream, error: describeError(error) },
          "cannot read new messages from a stream",
        );
    });
  }

  #run(): Promise<void> {
    this.#running ??= this.#advance().finally(() => {
      this.#running = undefined;
      // A hint may announce a message after the end that was fetched. A new run reads it, so that hints cannot hold up `catchUp`.
      if (this.#wanted > this.#applied) this.#notify(this.#wanted);
    });
    return this.#running;
  }

  async #advance(): Promise<void> {
    const { reader, stream, snapshots } = this.#options;
    const hinted = this.#hasResumed ? this.#wanted : Infinity;
    this.#wanted = 0;
    // Asking for the stream's end would double the requests of every member for every event.
    if (hinted > this.#applied && hinted < Infinity)
      await this.#applyAll(await reader.peek(stream, this.#applied + 1, hinted));
    if (hinted > this.#applied) await this.#readToEnd();
    snapshots?.saveIfDue();
  }

  async #readToEnd(): Promise<void> {
    const { reader, stream, filter, snapshots } = this.#options;
    const fromAnyReplica = (): Promise<number> => reader.lastSeq(stream, filter, this.#applied);
    if (snapshots !== undefined && !this.#hasResumed) this.#applied = await snapshots.resume();
    const isFirst = !this.#hasResumed;
    this.#hasResumed = true;
    for (;;) {
      const end = await (this.#options.end ?? fromAnyReplica)();
      if (end < this.#applied) {
        throw new HsmError(
          "ERR_AUDIT_MISMATCH",
          `${stream} ends at message ${end}, but this process has already read up to message ${this.#applied}`,
        );
      }
      const last = Math.max(end, reader.reached(stream));
      if (last === this.#applied) return;
      await this.#applyAll(reader.replay(stream, this.#applied + 1, last));
      this.#applied = last;
      // A later message has its own hint. Only the first read is long enough to be outdated when it ends.
      if (!isFirst) return;
    }
  }

  async #applyAll(entries: Iterable<Entry> | AsyncIterable<Entry>): Promise<void> {
    const { stream, apply, log, snapshots } = this.#options;
    for await (const entry of entries) {
      if (this.#closed) throw new HsmError("ERR_ABORTED", `no longer following ${stream}`);
      try {
        if ("junk" in entry) throw entry.junk;
        snapshots?.note(entry.message);
        await apply(entry.message);
      } catch (error) {
        log.warn(
          { event: "message-ignored", stream, seq: entry.seq, error: describeError(error) },
          "message ignored",
        );
      }
      this.#applied = entry.seq;
    }
  }
}
