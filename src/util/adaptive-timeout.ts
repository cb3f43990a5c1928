/** @module How long to wait for an answer before something is done about it: a multiple of what answers take lately. */

const samples = 64;
/** Before so many answers nothing is known. */
const fewSamples = 8;
const firstMs = 2000;
const leastMs = 250;
export const mostPatienceMs = 5000;
/** An answer is late when it takes so many times the recent 95th percentile. */
const lateFactor = 3;

/** The limit below never cuts a wait shorter than this. */
const leastLimitMs = 1000;

/**
 * The longest wait for one attempt when so much time is left. Hostile nodes can raise the patience by answering slowly,
 * so an attempt gets at most a quarter of the remaining time: the six that two nodes of five can waste then fit in 25 s.
 */
export function waitLimitMs(leftMs: number): number {
  return Math.min(mostPatienceMs, Math.max(leastLimitMs, leftMs / 4));
}

export class Patience {
  readonly #recent: number[] = [];

  /** An answer took so long. */
  learn(ms: number): void {
    this.#recent.push(ms);
    if (this.#recent.length > samples) this.#recent.shift();
  }

  get ms(): number {
    if (this.#recent.length < fewSamples) return firstMs;
    const sorted = this.#recent.toSorted((a, b) => a - b);
    const p95 = sorted[Math.floor(sorted.length * 0.95)] ?? firstMs;
    return Math.min(mostPatienceMs, Math.max(leastMs, lateFactor * p95));
  }
}
