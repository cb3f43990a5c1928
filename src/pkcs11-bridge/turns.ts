/** @module Limits the number of concurrent calls, and queues the rest in order of arrival. */
import { ckr } from "./ckr.js";
import { CkrError } from "./ckr-error.js";

/** The calls of one application, or of one user. */
export class CallLimiter {
  readonly #limit: number;
  readonly #limitName: string;
  readonly #waiting = new Set<() => void>();
  #taken = 0;

  constructor(limit: number, limitName: string) {
    this.#limit = limit;
    this.#limitName = limitName;
  }

  /** Whether another call would have to wait. */
  get isFull(): boolean {
    return this.#taken >= this.#limit;
  }

  /** Runs `act` when a slot is free. @throws CkrError DEVICE_MEMORY if none is free in time */
  async run<T>(timeoutMs: number, act: () => Promise<T>): Promise<T> {
    if (this.isFull) await this.#wait(timeoutMs);
    else this.#taken++;
    try {
      return await act();
    } finally {
      this.#release();
    }
  }

  #wait(timeoutMs: number): Promise<void> {
    return new Promise<void>((resolve, reject) => {
      const timer = setTimeout(() => {
        this.#waiting.delete(go);
        const text = `timed out after ${timeoutMs} ms behind ${this.#limit} other calls in progress`;
        reject(new CkrError(ckr.DEVICE_MEMORY, `${text}: see ${this.#limitName}`));
      }, timeoutMs);
      const go = (): void => {
        clearTimeout(timer);
        resolve();
      };
      this.#waiting.add(go);
    });
  }

  /** Passes the slot to the oldest waiting call. */
  #release(): void {
    const [next] = this.#waiting;
    if (next === undefined) {
      this.#taken--;
      return;
    }
    this.#waiting.delete(next);
    next();
  }
}
