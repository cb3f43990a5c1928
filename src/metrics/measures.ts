/** @module How often and how long: what a process measures of itself, cheap enough to do it always. */

/**
 * Seconds, the same for everything, so that times of several processes can be added up: from a write to disk to a call
 * that waits for the end of an outage.
 */
export const bounds: readonly number[] = [
  0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30,
];

/** Durations, counted by the bounds that they stay below. */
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

  /** Takes note of how long the work takes, unless it fails. */
  async during<T>(work: Promise<T>): Promise<T> {
    const startMs = performance.now();
    const result = await work;
    this.observe(performance.now() - startMs);
    return result;
  }

  /** How many took no longer than each bound; the last number is of all. */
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

/** How often something happened, by names out of a closed list. */
export class Counts<Name extends string = string> {
  readonly #counts = new Map<Name, number>();

  add(name: Name): void {
    this.#counts.set(name, (this.#counts.get(name) ?? 0) + 1);
  }

  get all(): ReadonlyMap<Name, number> {
    return this.#counts;
  }
}
