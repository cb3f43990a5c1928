/**
 * @module The Merkle tree over THSM_REQ as this node has seen it. Requests may arrive twice or out of order, and
 * `missing` names the first one that must be read again. A different message at a known position means that the stream was altered.
 */
import { leafOfMessage, emptyLeaf } from "../../streams/checkpoint/checkpoint.js";
import type { RequestTree } from "../../streams/checkpoint/request-tree.js";
import { HsmError } from "../../base/errors.js";
import { LeafFile, type Leaf, type LeafFileOptions } from "./leaf-file.js";

/** How many entries after a gap are kept. A node that is further behind reads the later ones again (`CheckpointResume`). */
const farthest = 1 << 16;

interface RequestLogOptions extends LeafFileOptions {
  /** The tree to continue from. Its leaves are not read again. */
  readonly tree: RequestTree;
  /**
   * Called before each leaf is appended to `tree`, with the server's timestamp for that leaf in milliseconds.
   */
  readonly onNext: (tree: RequestTree, storedAt: number) => void;
}

/** A leaf with the server's timestamp. */
export interface TimedLeaf extends Leaf {
  readonly storedAt: number;
}

export class RequestLog {
  readonly #file: LeafFile;
  #tree: RequestTree;
  readonly #onNext: RequestLogOptions["onNext"];
  /** Known, beyond the end of the tree. */
  readonly #ahead = new Map<number, TimedLeaf>();
  /** Hashes that are being written, by sequence number. */
  readonly #writing = new Map<number, string>();
  /** The last entry that was too far ahead to be kept. */
  #beyond = 0;
  /** The largest size of an earlier tree. Entries up to there may be on disk. */
  #passed = 0;

  private constructor(file: LeafFile, { tree, onNext }: RequestLogOptions) {
    this.#file = file;
    this.#tree = tree;
    this.#onNext = onNext;
  }

  /** Extends `tree` with the later leaves on disk. */
  static async open(options: RequestLogOptions): Promise<RequestLog> {
    const file = await LeafFile.open(options);
    const log = new RequestLog(file, options);
    await log.#load();
    return log;
  }

  /** The last `count` leaves on disk, in order. */
  newest(count: number): AsyncGenerator<Leaf> {
    return this.#file.newest(count);
  }

  get tree(): RequestTree {
    return this.#tree;
  }

  /** The first sequence number that is missing though later ones are known; undefined for none. */
  get missing(): number | undefined {
    const next = this.#tree.size + 1;
    return this.#ahead.size === 0 && this.#beyond < next ? undefined : next;
  }

  /**
   * Records a delivered entry, and resolves when it is on disk.
   * @throws HsmError `ERR_AUDIT_MISMATCH` if another message was seen at its position, `ERR_JOURNAL`
   */
  async take(seen: TimedLeaf): Promise<void> {
    const { seq, hash } = seen;
    if (!(seq >= 1)) throw mismatch(`THSM_REQ delivered the invalid sequence number ${seq}`);
    if (seq > this.#tree.size + farthest) {
      this.#beyond = seq;
      return;
    }
    const near = this.#writing.get(seq) ?? this.#ahead.get(seq)?.hash;
    // A new entry must not await here, or two deliveries for one position could both pass the check.
    const isNew = seq > Math.max(this.#tree.size, this.#passed);
    const known = near ?? (isNew ? undefined : (await this.#file.read(seq))?.hash);
    if (known !== undefined && known !== hash) {
      throw mismatch(
        `entry ${seq} of THSM_REQ has changed: it was ${known || "unreadable"} and is now ${hash || "unreadable"}`,
      );
    }
    if (known !== undefined && !this.#writing.has(seq)) return this.#grow(seen);
    this.#writing.set(seq, hash);
    try {
      await this.#file.write({ seq, hash });
    } finally {
      this.#writing.delete(seq);
    }
    this.#grow(seen);
  }

  /** Continues from another tree, with the later leaves that this node has. */
  async skipTo(tree: RequestTree): Promise<void> {
    this.#passed = Math.max(this.#passed, this.#tree.size);
    this.#tree = tree;
    for (const seq of this.#ahead.keys()) if (seq <= tree.size) this.#ahead.delete(seq);
    this.#appendAhead();
    await this.#load();
  }

  close(): Promise<void> {
    return this.#file.close();
  }

  /** A jump leaves a hole in the file, which costs neither disk space nor, beyond `farthest`, time. */
  async #load(): Promise<void> {
    const until = (): number => this.#tree.size + farthest;
    for await (const leaf of this.#file.since(this.#tree.size + 1, until))
      this.#grow(this.#ahead.get(leaf.seq) ?? { ...leaf, storedAt: 0 });
  }

  #grow(seen: TimedLeaf): void {
    // Two deliveries of one message may both have written it.
    if (seen.seq > this.#tree.size) this.#ahead.set(seen.seq, seen);
    this.#appendAhead();
  }

  #appendAhead(): void {
    for (;;) {
      const next = this.#ahead.get(this.#tree.size + 1);
      if (next === undefined) return;
      this.#onNext(this.#tree, next.storedAt);
      this.#ahead.delete(next.seq);
      this.#tree.append(next.hash === "" ? emptyLeaf : leafOfMessage(next.hash));
    }
  }
}

function mismatch(text: string): HsmError {
  return new HsmError("ERR_AUDIT_MISMATCH", text);
}
