/** @module Estimates the remaining time of an operation on many keys. */

export class Countdown {
  readonly #startedMs = performance.now();
  #done = 0;

  /** Counts one finished key. Returns the seconds that the `remaining` keys take at the average rate so far. */
  count(remaining: number): number {
    return Math.ceil((remaining * (performance.now() - this.#startedMs)) / ++this.#done / 1000);
  }
}
