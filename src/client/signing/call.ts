/**
 * @module One caller's wait for a signature or a plaintext: it ends once, by its result, its deadline or its signal.
 * Under overload tens of thousands wait, and the collector's work for them is taken from signing. So a call is one object
 * with one promise, where `within` and `await` would make dozens.
 */
import type { HsmError } from "../../errors.js";
import { gaveUp, timerMs } from "../deadline.js";
import type { CallMeasures } from "./calls.js";

/** A run ends by its own deadline and says who was silent; this is for calls that wait behind it. */
const graceMs = 150;

/** What the calls of a session share. */
export interface CallContext {
  readonly measures: CallMeasures;
  /** What a caller is told when the deadline comes first. */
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
    if (signal?.aborted === true) this.fail(gaveUp());
  }

  /** Nobody waits any more. */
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
    const abort = (): void => this.fail(gaveUp());
    signal.addEventListener("abort", abort, { once: true });
    return () => signal.removeEventListener("abort", abort);
  }

  /** False when it has ended before. */
  #end(): boolean {
    if (this.#isOver) return false;
    this.#isOver = true;
    clearTimeout(this.#timer);
    this.#stopListening?.();
    return true;
  }
}
