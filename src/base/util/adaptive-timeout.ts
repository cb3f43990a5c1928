/** @module A timeout that adapts to recent response times. */

const maxSamples = 64;
/** With fewer samples, the initial timeout applies. */
const minSamples = 8;
const initialMs = 2000;
const minTimeoutMs = 250;
export const maxAdaptiveTimeoutMs = 5000;
/** The timeout is this multiple of the recent 95th percentile. */
const lateFactor = 3;

/** The limit below never cuts a wait shorter than this. */
const minLimitMs = 1000;

/**
 * The longest wait for one attempt. Hostile nodes can raise the timeout by answering slowly, so an attempt
 * gets at most a quarter of the remaining time. The six attempts that two nodes of five can waste then fit in
 * 25 s.
 */
export function waitLimitMs(leftMs: number): number {
  return Math.min(maxAdaptiveTimeoutMs, Math.max(minLimitMs, leftMs / 4));
}

export class AdaptiveTimeout {
  readonly #recent: number[] = [];

  /** Records a response time. */
  learn(ms: number): void {
    this.#recent.push(ms);
    if (this.#recent.length > maxSamples) this.#recent.shift();
  }

  get ms(): number {
    if (this.#recent.length < minSamples) return initialMs;
    // The usual case needs no sorting.
    if (lateFactor * Math.max(...this.#recent) <= minTimeoutMs) return minTimeoutMs;
    const sorted = this.#recent.toSorted((a, b) => a - b);
    const p95 = sorted[Math.floor(sorted.length * 0.95)] ?? initialMs;
    return Math.min(maxAdaptiveTimeoutMs, Math.max(minTimeoutMs, lateFactor * p95));
  }
}
