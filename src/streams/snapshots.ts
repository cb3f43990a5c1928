/**
 * @module Saves the state that a member derives from THSM_KEY, so that its next start reads only the later events. A
 * member that starts from a snapshot knows what it would know had it never stopped. So a snapshot also preserves what a
 * dishonest server once hid, and must be compared with the whole stream from time to time.
 */
import { hash } from "node:crypto";
import { describeError, HsmError } from "../errors.js";
import type { Logger } from "../log.js";
import type { StoredMessage } from "./envelope.js";
import type { StreamReader } from "./read.js";
import type { SnapshotFile } from "./snapshot-file.js";
import { allKeys, streamNames } from "./subjects.js";

const dayMs = 86_400_000;
/** A snapshot is not used if no process has compared it with the stream for this long. */
const longestUncheckedMs = 7 * dayMs;
/** The first comparison waits, so that it slows neither a start nor a short command. */
const firstCheckMs = 30_000;
const retryMs = 600_000;
/** Replaying this many events takes about a tenth of a second. */
const defaultInterval = 256;
/** A large state is saved less often, so that saving costs no more than applying the events. */
const bytesPerEvent = 8192;

/** State that is derived from the stream. */
export interface Projection<State> {
  /** The state as plain data, or undefined if it must not be saved now. */
  snapshot(): State | undefined;
  /** Called before any event is applied. `seq` is the last event in the state. Returns false to refuse the state. */
  restore(state: State, seq: number): Promise<boolean> | boolean;
  /** Called instead, if the whole stream will be replayed. */
  startOver?(): Promise<unknown>;
  /** Returns a further test that every message of the stream must pass in a comparison. */
  checker?(): Promise<(message: StoredMessage) => boolean>;
}

interface Position {
  readonly seq: number;
  /** Identifies the message at `seq`, including the time at which this store received it. */
  readonly last: string;
  /** A hash chain over all messages up to `seq`. */
  readonly digest: string;
}

export interface Snapshot<State> extends Position {
  /** When all these messages were last read from the stream. */
  readonly checkedAt: number;
  readonly state: State;
}

export interface SnapshotsOptions<State> {
  readonly file: SnapshotFile<Snapshot<State>>;
  readonly projection: Projection<State>;
  readonly reader: StreamReader;
  readonly log: Logger;
  /** The fewest events between two snapshots. */
  readonly interval?: number | undefined;
}

export class Snapshots<State = unknown> {
  readonly #options: SnapshotsOptions<State>;
  #position: Position = { seq: 0, last: "", digest: "" };
  #checkedAt = Date.now();
  #saved = { seq: 0, bytes: 0, checkedAt: this.#checkedAt };
  #writing: Promise<void> | undefined;
  #timer: NodeJS.Timeout | undefined;
  #isStopped = false;
  #hasWarned = false;

  constructor(options: SnapshotsOptions<State>) {
    this.#options = options;
  }

  /**
   * Restores the snapshot if the stream still has its last event. Returns that event's sequence number, or else 0.
   * @throws HsmError `ERR_BROKER_UNREACHABLE`; it may then be called again
   */
  async resume(): Promise<number> {
    const { file, projection, log } = this.#options;
    const { content, bytes = 0 } = (await file.read()) ?? {};
    const isCurrent = content !== undefined && (await this.#isCurrent(content));
    if (!isCurrent || !(await projection.restore(content.state, content.seq))) {
      await projection.startOver?.();
      this.#checkIn(dayMs);
      return 0;
    }
    const { seq, last, digest, checkedAt } = content;
    this.#position = { seq, last, digest };
    this.#checkedAt = checkedAt;
    this.#saved = { seq, bytes, checkedAt };
    log.info({ event: "snapshot-loaded", seq }, "continuing from a snapshot of THSM_KEY");
    this.#checkIn(firstCheckMs);
    return seq;
  }

  /** Call this for each message, in stream order. */
  note(message: StoredMessage): void {
    const digest = chained(this.#position.digest, message);
    this.#position = { seq: message.seq, last: nameOf(message), digest };
  }

  /** Call this when every noted message has been applied. It starts to write a snapshot if one is due. */
  saveIfDue(): void {
    const { file, projection, interval = defaultInterval } = this.#options;
    const [{ seq }, saved, checkedAt] = [this.#position, this.#saved, this.#checkedAt];
    const isOutdated = seq - saved.seq >= Math.max(interval, saved.bytes / bytesPerEvent);
    const isDue =
      isOutdated || (saved.seq > 0 && (saved.checkedAt !== checkedAt || file.isObsolete));
    if (!isDue || this.#isStopped || this.#writing !== undefined) return;
    const state = projection.snapshot();
    if (state === undefined) return;
    const { bytes, written } = file.write({ ...this.#position, checkedAt, state });
    this.#saved = { seq, bytes, checkedAt };
    this.#writing = written
      .catch((error: unknown) => this.#warn(error))
      .finally(() => (this.#writing = undefined));
  }

  /**
   * Reads the stream again from its beginning, and discards the snapshot if this process has seen other messages.
   * @throws HsmError `ERR_BROKER_UNREACHABLE`
   */
  async check(): Promise<void> {
    const { file, projection, reader, log } = this.#options;
    const [{ seq, digest }, startedAt] = [this.#position, Date.now()];
    if (this.#saved.seq === 0) return;
    const isValid = await projection.checker?.();
    let found = "";
    if ((await reader.lastSeq(streamNames.keys, allKeys, seq)) < seq) {
      throw new HsmError("ERR_BROKER_UNREACHABLE", "the NATS server that answered is behind");
    }
    for await (const entry of reader.replay(streamNames.keys, 1, seq)) {
      if (this.#isStopped) return;
      if ("message" in entry && isValid?.(entry.message) !== false) {
        found = chained(found, entry.message);
      }
    }
    if (found === digest) {
      this.#checkedAt = startedAt;
      return;
    }
    log.error(
      { event: "snapshot-differs-from-stream", path: file.path },
      "THSM_KEY differs from what this process read earlier, or the node's key log is damaged: run thsm audit verify, then restart this process",
    );
    await this.close();
    await file.remove();
  }

  /** Resolves when a write in progress has ended. */
  async close(): Promise<void> {
    this.#isStopped = true;
    clearTimeout(this.#timer);
    await this.#writing;
  }

  async #isCurrent({ seq, last, checkedAt }: Snapshot<State>): Promise<boolean> {
    const { reader } = this.#options;
    const ageMs = Date.now() - checkedAt;
    if (ageMs < 0 || ageMs > longestUncheckedMs) return false;
    if ((await reader.lastSeq(streamNames.keys, allKeys, seq)) < seq) return false;
    const entry = await reader.at(streamNames.keys, seq);
    return entry !== undefined && "message" in entry && nameOf(entry.message) === last;
  }

  #checkIn(ms: number): void {
    if (this.#isStopped) return;
    this.#timer = setTimeout(() => {
      this.check().then(
        () => this.#checkIn(dayMs),
        () => this.#checkIn(retryMs),
      );
    }, ms).unref();
  }

  #warn(error: unknown): void {
    const { file, log } = this.#options;
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    log.warn(
      { event: "cannot-write-a-snapshot", path: file.path, error: describeError(error) },
      "cannot write a snapshot of THSM_KEY, so the next start will take longer",
    );
  }
}

function nameOf({ hash: messageHash, signature, time }: StoredMessage): string {
  return `${messageHash} ${signature} ${time}`;
}

function chained(digest: string, { seq, hash: messageHash, signature }: StoredMessage): string {
  return hash("sha256", `${digest} ${seq} ${messageHash} ${signature}`);
}
