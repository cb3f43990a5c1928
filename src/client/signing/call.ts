/**
 * @module One sign or decrypt call, which ends with its result, its deadline or its signal. Under overload,
 * tens of thousands wait and garbage collection slows signing. So a call is one object with one promise, where
 * `within` and `await` would allocate dozens.
 */
import type { HsmError } from "../../errors.js";
import { cancelledError, timerMs } from "../deadline.js";
import type { CallMeasures } from "./calls.js";

/**
 * Lets the run time out first, because its error names the silent nodes. This timer is for calls still queued.
 */
const graceMs = 150;

/** What the calls of a session share. */
export interface CallContext {
  readonly measures: CallMeasures;
  /** Creates the error for an expired deadline. */
  readonly late: (timeoutMs: number) => HsmError;
}

export class Call {
  readonly result: Promise<Uint8Array>;
  readonly deadlineMs: number;
  #isOver = false;
  readonly #context: CallContext;
  readonly #timeoutMs: number;
  readonly #startMs = performance.now();
  readonly #timer: NodeJS.Timeout;
  readonly #stopListening: (() => void) | undefined;
  #resolve!: (result: Uint8Array) => void;
  #reject!: (error: unknown) => void;

  constructor(context: CallContext, timeoutMs: number, signal: AbortSignal | undefined) {
    this.#context = context;
    this.#timeoutMs = timeoutMs;
    this.deadlineMs = Date.now() + timeoutMs;
    this.result = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
    this.#stopListening = signal ? this.#listen(signal) : undefined;
    this.#timer = setTimeout(Call.#expire, timerMs(timeoutMs + graceMs), this);
    context.measures.began();
    if (signal?.aborted === true) this.fail(cancelledError());
  }

  get isOver(): boolean {
    return this.#isOver;
  }

  succeed(result: Uint8Array): void {
    if (!this.#end()) return;
    this.#context.measures.succeeded(performance.now() - this.#startMs);
    this.#resolve(result);
  }

  fail(error: unknown): void {
    if (!this.#end()) return;
    this.#context.measures.failed(error);
    this.#reject(error);
  }

  static #expire(this: void, call: Call): void {
    call.fail(call.#context.late(call.#timeoutMs));
  }

  #listen(signal: AbortSignal): () => void {
    const abort = (): void => this.fail(cancelledError());
    signal.addEventListener("abort", abort, { once: true });
    return () => signal.removeEventListener("abort", abort);
  }

  /** Returns false if the call has already ended. */
  #end(): boolean {
    if (this.#isOver) return false;
    this.#isOver = true;
    clearTimeout(this.#timer);
    this.#stopListening?.();
    return true;
  }
}
