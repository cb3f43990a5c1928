/**
 * @module One sign or decrypt call, which ends with its result, its deadline or its signal. Under overload,
 * tens of thousands wait and garbage collection slows signing. So a call is one object with one promise, where
 * `within` and `await` would allocate dozens.
 */
import { HsmError, type HsmErrorCode } from "../../base/errors.js";
import { Counts, Histogram } from "../../base/metrics/measures.js";
import { cancelledError, timerMs } from "../deadline.js";

/**
 * Lets the run time out first, because its error names the silent nodes. This timer is for calls still queued.
 */
const graceMs = 150;

/** The outcomes and durations of the calls of all sessions. */
export class CallMeasures {
  /** The whole call: queueing, signing by the nodes, and recording the result. */
  readonly whole: Histogram = new Histogram();
  /** From sending a request until it is stored and k valid shares have arrived. */
  readonly nodes: Histogram = new Histogram();
  /** The time to write the result to the outbox. */
  readonly record: Histogram = new Histogram();
  readonly failures: Counts<HsmErrorCode> = new Counts();
  inFlight = 0;
}

/** What the calls of a session share. */
export interface CallContext {
  readonly measures: CallMeasures;
  /** The session's calls that are not over. */
  readonly open: Set<Call>;
  /** Creates the error for an expired deadline. */
  readonly late: (timeoutMs: number) => HsmError;
}

export class Call {
  readonly result: Promise<Uint8Array>;
  readonly deadlineMs: number;
  /** By the monotonic clock. */
  readonly startMs: number = performance.now();
  /** Converts the nodes' result into the caller's, for example by unblinding it. */
  finish: ((theirs: Uint8Array) => Uint8Array) | undefined;
  #isOver = false;
  readonly #context: CallContext;
  readonly #timeoutMs: number;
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
    context.measures.inFlight += 1;
    context.open.add(this);
    if (signal?.aborted === true) this.fail(cancelledError());
  }

  get isOver(): boolean {
    return this.#isOver;
  }

  /** Takes the nodes' result. If the call is over, no plaintext is computed. */
  succeed(theirs: Uint8Array): void {
    if (this.#isOver) return;
    try {
      this.#resolve(this.finish?.(theirs) ?? theirs);
    } catch (error) {
      this.fail(error);
      return;
    }
    this.#end();
    this.#context.measures.whole.observe(performance.now() - this.startMs);
  }

  fail(error: unknown): void {
    if (this.#isOver) return;
    this.#end();
    this.#context.measures.failures.add(error instanceof HsmError ? error.code : "ERR_INTERNAL");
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

  #end(): void {
    this.#isOver = true;
    this.#context.measures.inFlight -= 1;
    this.#context.open.delete(this);
    clearTimeout(this.#timer);
    this.#stopListening?.();
  }
}
