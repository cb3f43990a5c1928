/**
 * @module A circuit breaker. After two minutes of failures, only an occasional call waits for its deadline, and
 * the others fail at once with the same error. A program with thousands of inputs is then not blocked for
 * hours.
 */
import { HsmError, type HsmErrorCode } from "../../base/errors.js";

/** The breaker opens this long after the start of the first failed call. */
const openAfterMs = 120_000;
const betweenTriesMs = 10_000;
/** A pause this long resets the breaker, because the caller is not working through a list. */
const pauseMs = 60_000;
/** The errors that an outage causes. Other errors are specific to their call. */
const outageCodes: ReadonlySet<HsmErrorCode> = new Set([
  "ERR_QUORUM_NOT_REACHED",
  "ERR_BROKER_UNREACHABLE",
  "ERR_DEADLINE",
]);

interface OutageState {
  readonly sinceMs: number;
  readonly newest: HsmError;
  askedMs: number;
  nextTryMs: number;
}

export class Outage {
  readonly #now: () => number;
  #known: OutageState | undefined;

  constructor(now: () => number = () => performance.now()) {
    this.#now = now;
  }

  /**
   * Call this before each attempt, and `over` or `failed` after it.
   * @throws the most recent error while the breaker is open
   */
  begin(): void {
    const startMs = this.#now();
    if (this.#known !== undefined && startMs - this.#known.askedMs > pauseMs) this.over();
    const known = this.#known;
    if (known !== undefined) known.askedMs = startMs;
    if (known !== undefined && startMs - known.sinceMs >= openAfterMs) {
      if (startMs < known.nextTryMs) throw known.newest;
      known.nextTryMs = startMs + betweenTriesMs;
    }
  }

  /** `startMs` is when the failed call began. */
  failed(startMs: number, error: unknown): void {
    if (!(error instanceof HsmError && outageCodes.has(error.code))) return;
    const { sinceMs = startMs, nextTryMs = 0 } = this.#known ?? {};
    this.#known = { sinceMs, newest: error, askedMs: this.#now(), nextTryMs };
  }

  over(): void {
    this.#known = undefined;
  }
}
