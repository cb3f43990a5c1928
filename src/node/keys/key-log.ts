/**
 * @module This node's copy of the signed messages of THSM_KEY, from which `thsm cluster recover` rebuilds the
 * stream. The file is append-only, and is not written while the audit log is in doubt. If the stream diverges
 * from the file, it is logged again from that point: see `keys/histories.ts`. The file holds only verified
 * messages, so a start need not verify them again.
 */
import { open, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import { describeError, HsmError, reasonOf } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { isMissing, syncDirectory } from "../../identity/secret-file.js";
import type { Logger } from "../../base/log.js";
import { formatEntry } from "../../streams/files/entry-line.js";
import {
  claimedSender,
  verifyMessage,
  type SignedMessage,
  type StoredMessage,
} from "../../streams/wire/envelope.js";
import { keyLogName, offsetBefore, readKeyLog } from "../../streams/files/key-log.js";
import { parseJson } from "../../base/validation/validate.js";

/** A node that was away for long has more lines to write than a string can hold. */
const linesPerWrite = 4096;
const inDoubt = new HsmError(
  "ERR_JOURNAL",
  "the node does not write its key log until it has confirmed that the audit log is unaltered",
);

export class KeyLog {
  /** While this returns false, messages wait in memory, and `sync` fails. */
  isHistoryIntact: () => boolean = () => true;
  readonly #path: string;
  readonly #log: Logger;
  /** The newest history in the log, after the message that was last added, by sequence number. */
  readonly #history = new Map<number, string>();
  #lastSeq = 0;
  /** The message that was last added, if it is verified. */
  #verified = "";
  readonly #unwritten: string[] = [];
  /** The file's length after the last complete write. Undefined until the first write of this process. */
  #size: number | undefined;
  #added = 0;
  /** How many of the added lines are on disk. Below 0 at first: an earlier process may have died before its fsync. */
  #synced = -1;
  #writing: Promise<void> | undefined;
  #failure: HsmError | undefined;

  /** Call `load` or `loadAfter` before the first `add`. */
  constructor(dataDir: string, log: Logger) {
    this.#path = join(dataDir, keyLogName);
    this.#log = log;
  }

  /** Never rejects: the node signs without its log. */
  async load(): Promise<this> {
    try {
      for await (const message of readKeyLog(this.#path)) {
        if (message !== undefined) this.#remember(message);
      }
    } catch (error) {
      if (!isMissing(error))
        this.#log.error(
          { event: "cannot-read-the-key-log", error: describeError(error) },
          "cannot read the key log",
        );
    }
    return this;
  }

  /** Loads only what follows a snapshot. Returns false, and loads nothing, unless the file continues that history. */
  async loadAfter(bytes: number, seq: number): Promise<boolean> {
    const later: StoredMessage[] = [];
    try {
      if ((await stat(this.#path)).size < bytes) return false;
      for await (const message of readKeyLog(this.#path, bytes)) {
        if (message === undefined) continue;
        if (message.seq <= seq) return false;
        later.push(message);
      }
    } catch {
      // `load` reports the failure.
      return false;
    }
    for (const message of later) this.#remember(message);
    return true;
  }

  /** The file's length if every added message is on disk. Otherwise it starts the write, and returns undefined. */
  durableBytes(): number | undefined {
    if (!this.isHistoryIntact()) return undefined;
    if (this.#synced === this.#added && this.#failure === undefined) return this.#size;
    this.sync().catch(() => undefined);
    return undefined;
  }

  /**
   * Whether the file has each of these consecutive messages of the stream, if it should.
   * @throws HsmError `ERR_JOURNAL`
   */
  async holds(cluster: Cluster, messages: readonly StoredMessage[]): Promise<boolean> {
    await this.sync();
    const lacking = new Map(messages.map((one) => [one.seq, one]));
    const lastSeq = messages.at(-1)?.seq ?? 0;
    const isComplete = (): boolean =>
      ![...lacking.values()].some((one) => isSignedJson(cluster, one));
    try {
      // The search may miss in a file that has several histories.
      for (const start of [await offsetBefore(this.#path, messages[0]?.seq ?? 0), 0]) {
        for await (const message of readKeyLog(this.#path, start)) {
          if (message === undefined) continue;
          const wanted = lacking.get(message.seq);
          if (wanted !== undefined && nameMessage(wanted) === nameMessage(message))
            lacking.delete(message.seq);
          if (message.seq >= lastSeq && isComplete()) return true;
        }
      }
    } catch {
      // The next start reports the failure.
    }
    return isComplete();
  }

  /** Why the file cannot be written. Undefined while it can, and while writing only waits for an intact history. */
  get writeFailure(): string | undefined {
    return this.#failure === inDoubt ? undefined : this.#failure?.message;
  }

  /** As `verifyMessage`, but skips the arithmetic for the message that was last added. */
  readonly verify: typeof verifyMessage = (cluster, message) =>
    (this.#verified === nameMessage(message) ? claimedSender : verifyMessage)(cluster, message);

  /** Takes the next message of the stream, and starts to write it. Skips junk. */
  add(cluster: Cluster, message: StoredMessage): void {
    const name = nameMessage(message);
    const isLogged = this.#history.get(message.seq) === name;
    if (!isLogged && !isSignedJson(cluster, message)) return;
    this.#verified = name;
    this.#history.delete(message.seq);
    if (isLogged) return;
    this.#history.clear();
    this.#unwritten.push(formatEntry({ seq: message.seq, message }));
    this.#added++;
    this.sync().catch(() => undefined);
  }

  /**
   * Resolves when every message added so far is on disk.
   * @throws HsmError `ERR_JOURNAL`, from a failed write until `resume` succeeds
   */
  async sync(): Promise<void> {
    const wanted = this.#added;
    while (this.#synced < wanted && this.#failure === undefined) await this.#flush();
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** Call this periodically. Returns true if writing had failed and works again. */
  async resume(): Promise<boolean> {
    if (this.#failure === undefined) return false;
    await this.#flush();
    if (this.#failure !== undefined) return false;
    await this.sync().catch(() => undefined);
    return true;
  }

  async close(): Promise<void> {
    await this.sync().catch(() => undefined);
  }

  #flush(): Promise<void> {
    return (this.#writing ??= this.#write().finally(() => (this.#writing = undefined)));
  }

  async #write(): Promise<void> {
    if (!this.isHistoryIntact()) {
      this.#failure ??= inDoubt;
      return;
    }
    const hasFailed = this.#failure !== undefined && this.#failure !== inDoubt;
    const lines = this.#unwritten.slice(0, linesPerWrite);
    try {
      await this.#append(lines.join(""));
    } catch (cause) {
      const text = `cannot write ${this.#path}: ${reasonOf(cause)}; until this is fixed, the node does not confirm refreshes or redeals and does not erase shares of recorded keys`;
      if (!hasFailed)
        this.#log.error(
          { event: "cannot-write-the-key-log", error: text },
          "cannot write the key log",
        );
      this.#failure = new HsmError("ERR_JOURNAL", text, { cause });
      return;
    }
    if (hasFailed)
      this.#log.info({ event: "the-key-log-is-written-again" }, "the key log is writable again");
    this.#failure = undefined;
    this.#unwritten.splice(0, lines.length);
    this.#synced = this.#added - this.#unwritten.length;
  }

  async #append(lines: string): Promise<void> {
    const file = await open(this.#path, "a+", 0o600);
    try {
      const { size } = await file.stat();
      const isAsLeft = size === this.#size && this.#failure === undefined;
      const start = (this.#size = Math.min(this.#size ?? size, size));
      // The bytes after `start` can only come from a failed write of this process.
      if (this.#failure !== undefined && size > start) await file.truncate(start);
      const last = Buffer.from("\n");
      if (start > 0 && !isAsLeft) await file.read(last, 0, 1, start - 1);
      // A crash may have left half a line.
      await file.appendFile(last.toString() === "\n" ? lines : `\n${lines}`);
      await file.datasync();
      if (start === 0) await syncDirectory(dirname(this.#path));
      this.#size = isAsLeft ? size + Buffer.byteLength(lines) : (await file.stat()).size;
    } finally {
      await file.close();
    }
  }

  #remember(message: StoredMessage): void {
    if (message.seq <= this.#lastSeq)
      for (const seq of this.#history.keys()) if (seq >= message.seq) this.#history.delete(seq);
    this.#history.set(message.seq, nameMessage(message));
    this.#lastSeq = message.seq;
  }
}

/** Names a message by its hash and the identity that signed it. The hash covers the signature, but not the identity that the header claims for it. */
function nameMessage({ hash, signature }: SignedMessage): string {
  return Buffer.from(hash + signature.split(" ")[1], "hex").toString("latin1");
}

/** Events of later releases pass. Other bytes would take up to six times their length in the log. */
function isSignedJson(cluster: Cluster, message: SignedMessage): boolean {
  try {
    parseJson(message.payload);
    verifyMessage(cluster, message);
    return true;
  } catch (error) {
    if (error instanceof HsmError) return false;
    throw error;
  }
}
