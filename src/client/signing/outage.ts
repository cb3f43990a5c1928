/**
 * @module A long outage: calls wait for its end until their own deadlines, and when that was in vain for minutes, one
 * in a while still does and the others fail as it did. A program with thousands of signatures to make is not held up
 * for hours, and can end when it is told to.
 */
import { HsmError, type HsmErrorCode } from "../../errors.js";

/** For how long all calls wait, from the first that did so in vain. */
const patienceMs = 120_000;
const betweenTriesMs = 10_000;
/** Who asks again after such a pause is no program that works through a list. */
const pauseMs = 60_000;
/** What an outage does to a call. Other errors are the call's own. */
const inVain: ReadonlySet<HsmErrorCode> = new Set([
  "ERR_QUORUM_NOT_REACHED",
  "ERR_BROKER_UNREACHABLE",
  "ERR_DEADLINE",
]);

interface Known {
  readonly sinceMs: number;
  readonly newest: HsmError;
  askedMs: number;
  nextTryMs: number;
}

export class Outage {
  readonly #now: () => number;
  #known: Known | undefined;

  constructor(now: () => number = () => performance.now()) {
    this.#now = now;
  }

  /**
   * Before each attempt; `over` or `failed` follows. Returns its time.
   * @throws in a long outage what another attempt did a moment ago
   */
  begin(): number {
    const startMs = this.#now();
    if (this.#known !== undefined && startMs - this.#known.askedMs > pauseMs) this.over();
    const known = this.#known;
    if (known !== undefined) known.askedMs = startMs;
    if (known !== undefined && startMs - known.sinceMs >= patienceMs) {
      if (startMs < known.nextTryMs) throw known.newest;
      known.nextTryMs = startMs + betweenTriesMs;
    }
    return startMs;
  }

  /** `startMs` is what `begin` has returned. */
  failed(startMs: number, error: unknown): void {
    if (!(error instanceof HsmError && inVain.has(error.code))) return;
    const { sinceMs = startMs, nextTryMs = 0 } = this.#known ?? {};
    this.#known = { sinceMs, newest: error, askedMs: this.#now(), nextTryMs };
  }

  over(): void {
    this.#known = undefined;
  }
}
