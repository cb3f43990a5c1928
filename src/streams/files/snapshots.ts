/**
 * @module Saves the state that a member derives from THSM_KEY, so that its next start reads only the later events. A
 * member that starts from a snapshot knows what it would know had it never stopped. So a snapshot also preserves what a
 * dishonest server once hid, and must be compared with the stream. Each comparison reads a few blocks of it, in turn.
 *
 * A later release takes only the tombstones from a snapshot, and replays the other messages: `trails.ts` lists them.
 */
import { hash } from "node:crypto";
import { describeError, HsmError, unlessRefused } from "../../base/errors.js";
import type { Logger } from "../../base/log.js";
import { dayMs } from "../../base/util/durations.js";
import { capabilities } from "../wire/capabilities.js";
import type { StoredMessage } from "../wire/envelope.js";
import { keyEventTypes } from "../wire/keys.js";
import type { StreamReader } from "../access/read.js";
import type { SnapshotFile } from "./snapshot-file.js";
import { allKeys, streamNames } from "../wire/subjects.js";
import { chained, extendTrail, planReplay, readAt, type Replay, type Trails } from "./trails.js";

/** Increase this with every change to the saved state, or to the rules that produce it. Snapshots outlast releases. */
export const stateVersion = 21;
const rules = hash("sha256", JSON.stringify([keyEventTypes, capabilities]));
/** If no process has compared a snapshot with the stream for this long, a comparison precedes its use. */
const longestUncheckedMs = 7 * dayMs;
/** The first comparison waits, so that it slows neither a start nor a short command. */
const firstCheckMs = 30_000;
const checkEveryMs = 3_600_000;
const retryMs = 600_000;
const eventsPerBlock = 2048;
const blocksPerCheck = 2;
/** A command ends before the first regular comparison, so it makes only this one. */
const blocksWhenOverdue = 32;
/** Replaying this many events takes about a tenth of a second. */
const defaultInterval = 256;
/** A large state is saved less often, so that saving costs less than applying the events. */
const bytesPerEvent = 32_768;

/** State that is derived from the stream. */
export interface Projection<State> {
  /** The state as plain data, or undefined if it must not be saved now. */
  snapshot(): State | undefined;
  /**
   * Called before any event is applied. `seq` is the last event in the state. Returns false to refuse the state.
   * If `isEarlier`, it takes only the tombstones, and `apply` then receives the other messages up to `seq`.
   */
  restore(state: State, isEarlier: boolean, seq: number): Promise<boolean> | boolean;
  /** @throws HsmError for an invalid message, which changes nothing */
  apply(message: StoredMessage): unknown;
  /** Whether a tombstone in the state that `snapshot` has just returned stands for all messages on this subject. */
  hasTombstone(subject: string): boolean;
  /** Called instead, if the whole stream will be replayed. */
  startOver?(): Promise<unknown>;
  /** A further test that each block's messages must pass in a comparison. */
  isIntact?(messages: readonly StoredMessage[]): Promise<boolean>;
}

interface Position {
  readonly seq: number;
  /** Identifies the message at `seq`, including the time at which this store received it. */
  readonly last: string;
  /** The first one has the events from 1 to `eventsPerBlock`. */
  readonly blocks: Block[];
  /** The block whose turn is next. */
  turn: number;
  readonly trails: Trails;
}

interface Block {
  /** A hash chain over its messages. */
  readonly digest: string;
  /** Since it last grew. */
  isCompared: boolean;
}

export interface Snapshot<State> extends Position {
  readonly stateVersion: number;
  readonly rules: string;
  /** When it was last compared with the stream. */
  readonly checkedAt: number;
  readonly state: State;
}

type Source<State> = Pick<SnapshotFile<Snapshot<State>>, "read" | "writtenMs" | "isObsolete">;

export interface SnapshotsOptions<State> {
  /** Undefined if this user has no place for one. */
  readonly file: SnapshotFile<Snapshot<State>> | undefined;
  /** A service's snapshot, which a command may start from. It gets the same checks, and is never changed. */
  readonly borrowed?: Source<State> | undefined;
  readonly projection: Projection<State>;
  readonly reader: StreamReader;
  readonly log: Logger;
  /** The fewest events between two snapshots. */
  readonly interval?: number | undefined;
}

export class Snapshots<State = unknown> {
  /** How many messages `resume` has read for an earlier release's snapshot. It shows the progress of a slow start. */
  reread: number = 0;
  #options: SnapshotsOptions<State>;
  #position: Position = { seq: 0, last: "", blocks: [], turn: 0, trails: new Map() };
  /** What remains to be applied after the tombstones of an earlier release. */
  #replay: Replay | undefined;
  #checkedAt = Date.now();
  /** How many of the numbers without a message `reopen` has read again. */
  #gapsRead = 0;
  #saved = { seq: 0, bytes: 0, checkedAt: this.#checkedAt };
  /** The file that `#saved` describes. */
  #source: Source<State> | undefined;
  #writing: Promise<void> | undefined;
  #timer: NodeJS.Timeout | undefined;
  #isStopped = false;
  /** The state differs from the stream. */
  #isRejected = false;
  #hasWarned = false;

  constructor(options: SnapshotsOptions<State>) {
    this.#options = options;
  }

  /**
   * Restores the newest snapshot if the stream still has its last event. Returns that event's sequence number, or else 0.
   * @throws HsmError `ERR_BROKER_UNREACHABLE`, after which it may be called again; `ERR_BROKER` if only a restart helps
   */
  async resume(): Promise<number> {
    const { file, borrowed, projection, log } = this.#options;
    const isBorrowedNewer =
      borrowed !== undefined && (await borrowed.writtenMs()) > ((await file?.writtenMs()) ?? 0);
    for (const source of isBorrowedNewer ? [borrowed, file] : [file, borrowed]) {
      if (this.#position.seq === 0 && source !== undefined) await this.#resumeFrom(source);
    }
    await this.#replay?.((message) => {
      try {
        projection.apply(message);
      } catch {
        // The snapshot's writer has reported an invalid message.
      }
    });
    this.#replay = undefined;
    const { seq } = this.#position;
    if (seq === 0) await projection.startOver?.();
    else log.info({ event: "snapshot-loaded", seq }, "continuing from a snapshot of THSM_KEY");
    this.#checkIn(seq > 0 ? firstCheckMs : checkEveryMs);
    return seq;
  }

  async #resumeFrom(source: Source<State>): Promise<void> {
    const { projection } = this.#options;
    const { content, bytes = 0 } = (await source.read()) ?? {};
    if (content === undefined || content.stateVersion > stateVersion) return;
    if (!(await this.#isCurrent(content, content.checkedAt))) return;
    const { seq, last, blocks, turn, trails, checkedAt, state } = content;
    const isEarlier = !isOfThisRelease(content);
    const replay = isEarlier ? await planReplay(trails, seq, this.#readAgain) : undefined;
    if ((isEarlier && !replay) || !(await projection.restore(state, isEarlier, seq))) return;
    [this.#source, this.#replay] = [source, replay];
    this.#position = { seq, last, blocks, turn, trails };
    if (isRecent(checkedAt)) this.#checkedAt = checkedAt;
    if (!isEarlier) this.#saved = { seq, bytes, checkedAt };
  }

  readonly #readAgain = (seqs: readonly number[]): Promise<StoredMessage[]> => {
    if (this.#isStopped) throw new HsmError("ERR_ABORTED", "no longer following THSM_KEY");
    this.reread += seqs.length;
    return readAt(seqs, this.#options.reader);
  };

  /**
   * After `resume`, applies the events that THSM_KEY has beyond the snapshot. For a reader that does not follow it.
   * @throws HsmError `ERR_BROKER_UNREACHABLE`
   */
  async catchUp(): Promise<void> {
    const { reader, projection } = this.#options;
    const last = await reader.lastSeq(streamNames.keys, allKeys);
    for await (const entry of reader.replay(streamNames.keys, this.#position.seq + 1, last)) {
      if (!("message" in entry)) continue;
      this.note(entry.message);
      // An invalid event changes no key. The audit reports it.
      unlessRefused(() => projection.apply(entry.message));
    }
  }

  /** Call this for each message, in stream order. */
  note(message: StoredMessage): void {
    const { blocks, trails, seq } = this.#position;
    const at = Math.floor((message.seq - 1) / eventsPerBlock);
    extendTrail(trails, message, seq);
    // A server may have withheld whole blocks.
    while (blocks.length < at) blocks.push({ digest: "", isCompared: false });
    blocks[at] = { digest: chained(blocks[at]?.digest ?? "", message), isCompared: false };
    Object.assign(this.#position, { seq: message.seq, last: nameOf(message) });
  }

  /** Call this when every noted message has been applied. It starts to write a snapshot if one is due. */
  saveIfDue(): void {
    const { file, projection, interval = defaultInterval } = this.#options;
    const [{ seq }, saved, checkedAt] = [this.#position, this.#saved, this.#checkedAt];
    const isOutdated = seq - saved.seq >= Math.max(interval, saved.bytes / bytesPerEvent);
    const isStale =
      Math.abs(checkedAt - saved.checkedAt) >= dayMs || this.#source?.isObsolete === true;
    const isDue = isOutdated || (saved.seq > 0 && isStale);
    if (file === undefined || !isDue || this.#isStopped || this.#writing !== undefined) return;
    const state = projection.snapshot();
    if (state === undefined) return;
    const { trails } = this.#position;
    for (const subject of trails.keys())
      if (projection.hasTombstone(subject)) trails.delete(subject);
    const content = { ...this.#position, stateVersion, rules, checkedAt, state };
    const { bytes, written } = file.write(content);
    [this.#saved, this.#source] = [{ seq, bytes, checkedAt }, file];
    this.#writing = written
      .catch((error: unknown) => this.#warn(file.path, error))
      .finally(() => (this.#writing = undefined));
  }

  /**
   * Reads the next blocks again, and discards the snapshot if this process has seen other messages.
   * @throws HsmError `ERR_BROKER_UNREACHABLE`
   */
  async check(): Promise<void> {
    if (this.#saved.seq > 0) await this.#compare();
  }

  async #compare(): Promise<void> {
    if (await this.#agrees(this.#position, blocksPerCheck, this.#options.projection))
      this.#checkedAt = Date.now();
    else await this.#reject();
  }

  async #reject(): Promise<void> {
    const { file, log } = this.#options;
    log.error(
      { event: "snapshot-differs-from-stream", path: file?.path },
      "THSM_KEY differs from what this process read earlier, or the node's key log is damaged: run thsm audit verify, then restart this process",
    );
    this.#isRejected = true;
    await this.close();
    await file?.remove();
  }

  /** Resolves when a write in progress has ended. */
  async close(): Promise<void> {
    this.#isStopped = true;
    clearTimeout(this.#timer);
    await this.#writing;
  }

  /**
   * After `close`, continues on another connection, with the checks of a start and a comparison that is due. Returns false if they fail.
   * @throws HsmError `ERR_BROKER_UNREACHABLE`
   */
  async reopen(reader: StreamReader): Promise<boolean> {
    if (this.#isRejected) return false;
    [this.#options, this.#isStopped] = [{ ...this.#options, reader }, false];
    if (this.#position.seq === 0 || !(await this.#isCurrent(this.#position, this.#checkedAt)))
      return false;
    if (!isRecent(this.#checkedAt)) this.#checkedAt = Date.now();
    const { seqs = [] } = this.#position.trails.get("") ?? {};
    const gaps = seqs.slice(this.#gapsRead, this.#gapsRead + eventsPerBlock);
    if ((await readAt(gaps, reader)).length > 0) await this.#reject();
    else if (Date.now() >= this.#checkedAt + checkEveryMs) await this.#compare();
    this.#gapsRead += gaps.length;
    return !this.#isRejected;
  }

  async #isCurrent(position: Position, checkedAt: number): Promise<boolean> {
    const [{ reader }, { seq, last }] = [this.#options, position];
    if ((await reader.lastSeq(streamNames.keys, allKeys, seq)) < seq) return false;
    const entry = await reader.at(streamNames.keys, seq);
    if (entry === undefined || !("message" in entry) || nameOf(entry.message) !== last)
      return false;
    return isRecent(checkedAt) || (await this.#agrees(position, blocksWhenOverdue));
  }

  /** Compares the newest block that was never compared, and the next ones in turn. */
  async #agrees(
    position: Position,
    count: number,
    projection?: Projection<State>,
  ): Promise<boolean> {
    const [{ reader }, { seq, blocks }] = [this.#options, position];
    const newest = blocks.findLastIndex(({ isCompared }) => !isCompared);
    const due = new Set(newest < 0 ? [] : [newest]);
    let { turn } = position;
    while (due.size < Math.min(count, blocks.length)) due.add(turn++ % blocks.length);
    const compared = [...blocks.entries()].filter(([at]) => due.has(at));
    if ((await reader.lastSeq(streamNames.keys, allKeys, seq)) < seq) {
      throw new HsmError("ERR_BROKER_UNREACHABLE", "the NATS server that answered is behind");
    }
    for (const [at, block] of compared) {
      const [first, last] = [at * eventsPerBlock + 1, Math.min(seq, (at + 1) * eventsPerBlock)];
      const messages: StoredMessage[] = [];
      for await (const entry of reader.replay(streamNames.keys, first, last)) {
        if (this.#isStopped) return true;
        if ("message" in entry) messages.push(entry.message);
      }
      if (messages.reduce(chained, "") !== block.digest) return false;
      if ((await projection?.isIntact?.(messages)) === false) return false;
      block.isCompared = true;
    }
    position.turn = turn % Math.max(1, blocks.length);
    return true;
  }

  #checkIn(ms: number): void {
    if (this.#isStopped) return;
    this.#timer = setTimeout(() => {
      this.check().then(
        () => this.#checkIn(checkEveryMs),
        () => this.#checkIn(retryMs),
      );
    }, ms).unref();
  }

  #warn(path: string, error: unknown): void {
    const { log } = this.#options;
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    log.warn(
      { event: "cannot-write-a-snapshot", path, error: describeError(error) },
      "cannot write a snapshot of THSM_KEY, so the next start will take longer",
    );
  }
}

export function isOfThisRelease(snapshot: Snapshot<unknown>): boolean {
  return snapshot.stateVersion === stateVersion && snapshot.rules === rules;
}

function isRecent(checkedAt: number): boolean {
  return checkedAt <= Date.now() && Date.now() <= checkedAt + longestUncheckedMs;
}

function nameOf({ hash: messageHash, signature, time }: StoredMessage): string {
  return `${messageHash} ${signature} ${time}`;
}
