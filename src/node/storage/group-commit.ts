/**
 * @module Group commit: one write covers, in order, all items added during the previous write. A failure is
 * permanent, because the file's contents are then unknown, and a retried sync may succeed without writing
 * anything. Only a restart, which reads the file, can recover.
 */
import { HsmError } from "../../base/errors.js";
import { pause } from "../../base/util/waiting.js";

interface GroupCommitOptions<T, R> {
  /** Names the file in errors: "the journal". */
  readonly what: string;
  /** How long to collect items before a write. 0 collects only those added synchronously. */
  readonly gatherMs: number;
  /** Writes the items. Resolves with one result per item once all are durable. */
  readonly write: (items: readonly T[]) => Promise<readonly R[]>;
  /** Called once if a write fails. The process must then exit. */
  readonly onFailure: (error: HsmError) => void;
}

interface Pending<T, R> {
  readonly item: T;
  readonly resolve: (result: R) => void;
  readonly reject: (error: Error) => void;
}

export class GroupCommit<T, R> {
  readonly #options: GroupCommitOptions<T, R>;
  readonly #closing = new AbortController();
  #pending: Pending<T, R>[] = [];
  #writing: Promise<void> | undefined;
  #failure: HsmError | undefined;

  constructor(options: GroupCommitOptions<T, R>) {
    this.#options = options;
  }

  /** Why nothing can be written any more. */
  get failure(): HsmError | undefined {
    return this.#failure;
  }

  /** Resolves when the item is on disk. @throws HsmError `ERR_JOURNAL`, `ERR_ABORTED` after `close` */
  add(item: T): Promise<R> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    return new Promise((resolve, reject) => {
      this.#pending.push({ item, resolve, reject });
      this.#writing ??= this.#write();
    });
  }

  /** Resolves when everything added is on disk, without waiting for more. */
  async close(): Promise<void> {
    this.#closing.abort();
    await this.#writing;
    this.#failure ??= new HsmError("ERR_ABORTED", `${this.#options.what} is closed`);
  }

  async #write(): Promise<void> {
    const { gatherMs, write, what, onFailure } = this.#options;
    const { signal } = this.#closing;
    let batch: Pending<T, R>[] = [];
    try {
      while (this.#pending.length > 0) {
        if (gatherMs === 0) await Promise.resolve();
        else await pause(gatherMs, signal);
        batch = this.#pending;
        this.#pending = [];
        const results = await write(batch.map(({ item }) => item));
        for (const [i, result] of results.entries()) batch[i]?.resolve(result);
      }
    } catch (cause) {
      this.#failure = new HsmError("ERR_JOURNAL", `${what} cannot be written`, { cause });
      for (const { reject } of [...batch, ...this.#pending]) reject(this.#failure);
      onFailure(this.#failure);
    } finally {
      this.#writing = undefined;
    }
  }
}
