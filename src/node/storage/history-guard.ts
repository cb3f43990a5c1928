/**
 * @module What this node has seen of the streams that it acts on, kept on its own disk. A stream that is
 * another one, has become shorter, or holds something else where this node has read before, was rolled
 * back or replaced: from then on the node refuses to sign, until history is whole again or its operator
 * accepts what is there (`thsm-node --accept-history`). A server that comes back, and has not heard yet that the
 * others have gone on without it, says the same for a moment: so the node looks again, and answers nobody meanwhile.
 */
import { readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { describeError, HsmError } from "../../errors.js";
import { forgetCheckpoints } from "./checkpoint-state.js";
import type { Logger } from "../../log.js";
import type { StoredMessage } from "../../streams/envelope.js";
import { IsCount, IsText } from "../../streams/fields.js";
import { ReadDenied } from "../../streams/questions.js";
import type { StreamReader, StreamState } from "../../streams/read.js";
import type { Room } from "../../streams/room.js";
import { streamNames, type StreamName } from "../../streams/subjects.js";
import { validated } from "../../validation/validate.js";
import { Matches } from "../../validation/validators.js";

/** Requests that are remembered in memory, the newest of them: more than there are answers of any kind. */
export const rememberedRequests = 16_384;
/** The newest so many are kept whole, whomever they ask: a stream that was cut back comes to their numbers again. */
const keptRequests = 64;
const guarded = [streamNames.requests, streamNames.keys] as const;
/** For how long a mismatch is doubted: a server that was the leader steps down when it has not heard of the others for so long. */
const doubtMs = 10_000;
const againMs = 500;

/** How far a stream was known, and by what its newest message is recognised. */
class Mark {
  @IsText(64) readonly created!: string;
  @IsCount() readonly last!: number;
  /** Of message `last`. Empty if unknown: 0.1.0 and 0.2.0 write none for THSM_REQ, and ignore it when they read. */
  @Matches(/^(?:[0-9a-f]{64})?$/) readonly hash!: string;
}

/** A message that this node remembers. Number 0 means none. */
type Remembered = Pick<StoredMessage, "seq" | "hash">;

type HistoryReader = Pick<StreamReader, "state" | "at">;

export interface HistoryGuardOptions {
  readonly dataDir: string;
  readonly log: Logger;
  /** Default 10 s. */
  readonly doubtMs?: number;
}

function fileIn(dataDir: string): string {
  return join(dataDir, "seen");
}

/** Takes whatever the streams hold at the next start for the history. */
export async function acceptHistory(dataDir: string): Promise<void> {
  await rm(fileIn(dataDir), { force: true });
  await forgetCheckpoints(dataDir);
}

export class HistoryGuard {
  /** Of the streams compared, as they were then. */
  readonly rooms: Map<string, Room> = new Map<string, Room>();
  /** THSM_REQ has one message on each subject. */
  isWriteOnce: boolean = true;
  readonly #options: HistoryGuardOptions;
  readonly #marks: Map<StreamName, Mark>;
  readonly #requests = new Map<number, string>();
  /** Where each of these and of those before the start was first: anybody can have one stored once more. */
  readonly #numbers = new Map<string, number>();
  /** Each at its number modulo their count. Nobody has looked who signed them. */
  readonly #newest = new Map<number, StoredMessage>();
  /** Of what was delivered: a number that only the server named may be a lie, and would stay. */
  #lastRequest = 0;
  /** The newest request that was delivered while the history was intact. The next comparison makes it the mark. */
  #unmarked: Remembered | undefined;
  /** False under a server.conf of 0.1.0, which does not let nodes read single requests. */
  #mayReadRequests = true;
  /** Two requests of members under one number: that heals only with a new start. */
  #proof: HsmError | undefined;
  #mismatch: HsmError | undefined;
  #comparing: Promise<void> | undefined;
  /** Settles when a mismatch that was seen is confirmed, or was none. */
  #doubt: Promise<void> | undefined;
  #written = "";
  /** `save` may come during a comparison, and both use one temporary file. */
  #writing: Promise<void> = Promise.resolve();

  private constructor(options: HistoryGuardOptions, marks: Map<StreamName, Mark>) {
    this.#options = options;
    this.#marks = marks;
  }

  /** Continues from what an earlier life has seen. @throws HsmError `ERR_JOURNAL` for a damaged file */
  static async open(options: HistoryGuardOptions): Promise<HistoryGuard> {
    const path = fileIn(options.dataDir);
    let text;
    try {
      text = await readFile(path, "utf8");
    } catch (error) {
      const isAbsent = error instanceof Error && "code" in error && error.code === "ENOENT";
      if (!isAbsent) throw new HsmError("ERR_JOURNAL", `cannot read ${path}`, { cause: error });
      return new HistoryGuard(options, new Map());
    }
    const guard = new HistoryGuard(options, parseMarks(text, path));
    guard.#written = text;
    return guard;
  }

  /** Why this node signs nothing; undefined while history holds. */
  get breach(): HsmError | undefined {
    return this.#proof ?? this.#mismatch;
  }

  /** Whether the last comparison found the history intact, with no mismatch awaiting confirmation. */
  get isIntact(): boolean {
    return this.#doubt === undefined && this.breach === undefined;
  }

  /** @throws HsmError `ERR_AUDIT_MISMATCH` */
  require(): void {
    if (this.breach !== undefined) throw this.breach;
  }

  /**
   * A request that an earlier life has read. Nobody has looked who signed it, so it proves nothing of the stream.
   */
  recall(seq: number, hash: string): void {
    this.#numbers.set(hash, this.#numbers.get(hash) ?? seq);
    const [oldest = hash] = this.#numbers.keys();
    if (this.#numbers.size > rememberedRequests) this.#numbers.delete(oldest);
  }

  /**
   * Takes note of a request that its client has signed, and that the stream delivered: "again" when it has come before, a
   * "copy" when that was under another number.
   */
  see({ seq, hash }: StoredMessage): "new" | "again" | "copy" {
    const before = this.#requests.get(seq);
    if (before !== undefined && before !== hash) this.#prove(seq);
    // Requests come in their order: one from so far behind comes again, from a consumer that was made anew.
    const isOld = seq <= this.#lastRequest - rememberedRequests;
    const first = this.#numbers.get(hash);
    this.#requests.set(seq, hash);
    this.recall(seq, hash);
    this.#lastRequest = Math.max(this.#lastRequest, seq);
    if (this.isIntact && seq > (this.#unmarked?.seq ?? 0)) this.#unmarked = { seq, hash };
    const [oldest = seq] = this.#requests.keys();
    if (this.#requests.size > rememberedRequests) this.#requests.delete(oldest);
    if (first !== undefined && first !== seq) return "copy";
    return isOld || first === seq ? "again" : "new";
  }

  /**
   * Takes note of whatever the stream delivers. By `see` alone a node would notice a number that is given twice only if it
   * was asked both times, and a quorum might sign on. `isSigned` is asked only then, so others' requests stay cheap.
   */
  glance(message: StoredMessage, isSigned: (one: StoredMessage) => boolean): void {
    const { seq, hash } = message;
    const before = this.#newest.get(seq % keptRequests);
    if (before !== undefined && before.seq > seq) return;
    if (before?.seq === seq) {
      if (before.hash === hash || !isSigned(message)) return;
      if (isSigned(before)) this.#prove(seq);
    }
    this.#newest.set(seq % keptRequests, message);
  }

  #prove(seq: number): void {
    if (this.#proof !== undefined) return;
    this.#proof = mismatch(
      `${streamNames.requests} delivered two different requests as message ${seq}`,
    );
    this.#options.log.error(
      { event: "history-broken", error: describeError(this.#proof) },
      "history broken",
    );
  }

  /** Resolves when it is known whether history holds: at once, but for some seconds after a server said that it does not. */
  async sure(): Promise<void> {
    while (this.#doubt !== undefined) await this.#doubt;
  }

  /**
   * Compares the streams with what was seen of them; one comparison at a time. What it finds wrong is certain only when
   * `sure` resolves. `newestKey` is the newest message of THSM_KEY that this life has applied; undefined before the first.
   * @throws HsmError what reading throws: then nothing is known
   */
  compare(reader: HistoryReader, newestKey: StoredMessage | undefined): Promise<void> {
    this.#comparing ??= this.#look(reader, newestKey).finally(() => {
      this.#comparing = undefined;
    });
    return this.#comparing;
  }

  /** Call it when the node stops: without it, the requests since the last comparison could be rolled back unnoticed. */
  async save(): Promise<void> {
    const [mark, unmarked] = [this.#marks.get(streamNames.requests), this.#unmarked];
    if (!this.isIntact || mark === undefined || unmarked === undefined) return;
    if (unmarked.seq > mark.last) {
      const { seq: last, hash } = unmarked;
      this.#marks.set(streamNames.requests, { created: mark.created, last, hash });
    }
    await this.#write();
  }

  async #look(reader: HistoryReader, newestKey: StoredMessage | undefined): Promise<void> {
    // Then somebody is looking all the time.
    if (this.#doubt !== undefined) return;
    const found = await this.#compare(reader, newestKey);
    if (found === undefined || this.#mismatch !== undefined) {
      await this.#conclude(found);
      return;
    }
    this.#options.log.warn(
      { event: "history-looks-broken", error: describeError(found) },
      "the audit log may have been altered; checking again",
    );
    this.#doubt = this.#lookAgain(reader, newestKey, found)
      .then((last) => this.#conclude(last))
      .finally(() => {
        this.#doubt = undefined;
      });
  }

  /** What is wrong still at the end of the time for doubts. */
  async #lookAgain(
    reader: HistoryReader,
    newestKey: StoredMessage | undefined,
    first: HsmError,
  ): Promise<HsmError | undefined> {
    const deadline = performance.now() + (this.#options.doubtMs ?? doubtMs);
    let found: HsmError | undefined = first;
    while (found !== undefined && performance.now() < deadline) {
      await delay(againMs, undefined, { ref: false });
      // Who cannot be asked takes nothing back.
      found = await this.#compare(reader, newestKey).catch(() => found);
    }
    return found;
  }

  async #conclude(found: HsmError | undefined): Promise<void> {
    const { log } = this.#options;
    const before = this.#mismatch;
    this.#mismatch = found;
    if (found !== undefined && found.message !== before?.message) {
      log.error({ event: "history-broken", error: describeError(found) }, "history broken");
    }
    if (found === undefined && before !== undefined)
      log.info({ event: "history-is-whole-again" }, "the audit log is consistent again");
    if (this.breach === undefined) await this.#write();
  }

  async #compare(
    reader: HistoryReader,
    newestKey: StoredMessage | undefined,
  ): Promise<HsmError | undefined> {
    for (const stream of guarded) {
      const state = await reader.state(stream);
      if (state?.room !== undefined) this.rooms.set(stream, state.room);
      if (stream === streamNames.requests) this.isWriteOnce = state?.isWriteOnce !== false;
      const mark = this.#marks.get(stream);
      if (state === undefined) {
        if (mark !== undefined) return mismatch(`${stream} no longer exists`);
        throw new HsmError("ERR_BROKER_UNREACHABLE", `stream ${stream} does not exist yet`);
      }
      // A new creation time alone proves nothing: a single nats-server before 2.14.6 reports one after a restart, a
      // STREAM.UPDATE and another restart. The remembered messages decide whether it is the same stream.
      const { created } = state;
      const isRedated = mark !== undefined && mark.created !== created;
      const marked = { seq: mark?.last ?? 0, hash: mark?.hash ?? "" };
      const known =
        stream === streamNames.keys
          ? await this.#knownKey(reader, state, isRedated, marked, newestKey)
          : await this.#knownRequest(reader, state, isRedated, marked);
      if (known instanceof HsmError) {
        if (!isRedated) return known;
        return mismatch(
          `${stream} was replaced: its creation time changed from ${mark.created} to ${created}`,
        );
      }
      if (isRedated) {
        const facts = { stream, created, before: mark.created };
        this.#options.log.info(
          { event: "stream-creation-time-changed", ...facts },
          "stream creation time changed",
        );
      }
      this.#marks.set(stream, { created, last: known.seq, hash: known.hash });
    }
    return undefined;
  }

  /** Checks that the remembered key events are in their places. Returns the newest one. */
  async #knownKey(
    reader: HistoryReader,
    state: StreamState,
    isRedated: boolean,
    marked: Remembered,
    newest: Remembered | undefined,
  ): Promise<Remembered | HsmError> {
    const stream = streamNames.keys;
    const length = Math.max(marked.seq, isRedated ? (newest?.seq ?? 0) : 0);
    if (state.last < length) return shortened(stream, state, length);
    // Keys are never forgotten; a key whose proposal is gone would look like none.
    if (state.first > 1) {
      return mismatch(
        `${stream} begins with message ${state.first}: the earlier messages were removed`,
      );
    }
    for (const { seq, hash } of [marked, newest ?? { seq: 0, hash: "" }]) {
      if (seq > 0 && (await hashAt(reader, stream, seq)) !== hash) return replaced(stream, seq);
    }
    // It is there, and the server showed something else when this life read the keys.
    if (newest !== undefined && newest.seq < marked.seq) {
      return mismatch(
        `message ${marked.seq} was missing when this node read ${stream}: restart the node`,
      );
    }
    return newest ?? marked;
  }

  /**
   * Checks that the remembered requests are in their places. Returns the newest one. The length alone is not enough:
   * refused requests fill a stream that was rolled back.
   */
  async #knownRequest(
    reader: HistoryReader,
    state: StreamState,
    isRedated: boolean,
    marked: Remembered,
  ): Promise<Remembered | HsmError> {
    const stream = streamNames.requests;
    const unmarked = this.#unmarked;
    let known = marked;
    for (const one of isRedated && unmarked !== undefined ? [marked, unmarked] : [marked]) {
      const { seq, hash } = one;
      if (state.last < seq) return shortened(stream, state, seq);
      // A rotation has removed it.
      if (seq === 0 || seq < state.first) continue;
      const stored = await this.#requestHashAt(reader, seq);
      const isComparable = hash !== "" && stored !== "";
      // If the request cannot be compared, the creation time is the only evidence.
      if (isComparable ? stored !== hash : isRedated) return replaced(stream, seq);
      if (hash === "") known = { seq, hash: stored };
    }
    // A request from just before a mismatch was found may belong to the wrong store.
    if (this.#mismatch !== undefined) this.#unmarked = undefined;
    else if (unmarked !== undefined && unmarked.seq > known.seq) known = unmarked;
    return known;
  }

  async #requestHashAt(reader: HistoryReader, seq: number): Promise<string> {
    if (!this.#mayReadRequests) return "";
    try {
      return await hashAt(reader, streamNames.requests, seq);
    } catch (error) {
      if (!(error instanceof ReadDenied)) throw error;
      this.#mayReadRequests = false;
      return "";
    }
  }

  #write(): Promise<void> {
    this.#writing = this.#writing.then(() => this.#writeNow());
    return this.#writing;
  }

  /** Not synced: older marks only notice less. */
  async #writeNow(): Promise<void> {
    const text = JSON.stringify(Object.fromEntries(this.#marks));
    if (text === this.#written) return;
    const path = fileIn(this.#options.dataDir);
    try {
      await writeFile(`${path}.tmp`, text, { mode: 0o600 });
      await rename(`${path}.tmp`, path);
      this.#written = text;
    } catch (error) {
      this.#options.log.warn(
        { event: "cannot-write-what-was-seen", error: describeError(error) },
        "cannot save the stream positions",
      );
    }
  }
}

/** Empty if the stream holds no message of ours at `seq`. */
async function hashAt(reader: HistoryReader, stream: StreamName, seq: number): Promise<string> {
  const entry = await reader.at(stream, seq);
  return entry !== undefined && "message" in entry ? entry.message.hash : "";
}

function shortened(stream: StreamName, { last }: StreamState, before: number): HsmError {
  return mismatch(
    `${stream} was truncated: it ends at message ${last}, but had reached message ${before}`,
  );
}

function replaced(stream: StreamName, seq: number): HsmError {
  return mismatch(`message ${seq} of ${stream} has changed since this node read it`);
}

function mismatch(what: string): HsmError {
  return new HsmError("ERR_AUDIT_MISMATCH", what);
}

function parseMarks(text: string, path: string): Map<StreamName, Mark> {
  try {
    const all: unknown = JSON.parse(text);
    const marks = new Map<StreamName, Mark>();
    if (typeof all !== "object" || all === null) throw new Error("not an object");
    for (const [name, plain] of Object.entries(all)) {
      const stream = guarded.find((one) => one === name);
      if (stream !== undefined) marks.set(stream, validated(Mark, plain, "ERR_JOURNAL"));
    }
    return marks;
  } catch (cause) {
    const what = `${path} is damaged: stop the node and run thsm-node with --accept-history`;
    throw new HsmError("ERR_JOURNAL", what, { cause });
  }
}
