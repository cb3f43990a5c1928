/** @module Counters and histograms that are cheap enough to be always on. */

/**
 * Bucket bounds in seconds, from a disk write to a call that waits out an outage. All histograms share them,
 * so that they can be aggregated across processes.
 */
export const bounds: readonly number[] = [
  0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30,
];

/** A histogram of durations. */
export class Histogram {
  readonly #counts = Array.from({ length: bounds.length + 1 }, () => 0);
  #sum = 0;

  observe(ms: number): void {
    const seconds = Math.max(0, ms) / 1000;
    const found = bounds.findIndex((bound) => seconds <= bound);
    const at = found < 0 ? bounds.length : found;
    this.#counts[at] = (this.#counts[at] ?? 0) + 1;
    this.#sum += seconds;
  }

  /** Records the duration of `work` if it succeeds. */
  async during<T>(work: Promise<T>): Promise<T> {
    const startMs = performance.now();
    const result = await work;
    this.observe(performance.now() - startMs);
    return result;
  }

  /** The cumulative count for each bound, followed by the total. */
  get upTo(): number[] {
    let sum = 0;
    return this.#counts.map((count) => (sum += count));
  }

  get count(): number {
    return this.#counts.reduce((sum, count) => sum + count, 0);
  }

  /** Seconds. */
  get sum(): number {
    return this.#sum;
  }
}

/** Event counts by name. The names must come from a fixed set. */
export class Counts<Name extends string = string> {
  readonly #counts = new Map<Name, number>();

  add(name: Name): void {
    this.#counts.set(name, (this.#counts.get(name) ?? 0) + 1);
  }

  get all(): ReadonlyMap<Name, number> {
    return this.#counts;
  }
}
