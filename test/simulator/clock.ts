/** @module Simulated time. It jumps, and each timer that has fallen due fires once, as after a suspension. */

const startMs = Date.UTC(2030, 0, 1);

export interface Timer {
  dueMs: number;
  readonly repeatMs: number | undefined;
  readonly run: () => void;
  unref(): Timer;
}

export class Clock {
  elapsedMs = 0;
  readonly #timers = new Set<Timer>();

  get nowMs(): number {
    return startMs + this.elapsedMs;
  }

  /** RFC 3339. */
  time(laterMs = 0): string {
    return new Date(this.nowMs + laterMs).toISOString();
  }

  start(run: () => void, ms: number, repeats = false): Timer {
    const repeatMs = repeats ? ms : undefined;
    const timer: Timer = { dueMs: this.elapsedMs + ms, repeatMs, run, unref: () => timer };
    this.#timers.add(timer);
    return timer;
  }

  clear(timer: Timer): void {
    this.#timers.delete(timer);
  }

  /** Runs `act`, and then the timers that it has started, as if their waits were too short to simulate. */
  hurry(act: () => void): void {
    const before = new Set(this.#timers);
    act();
    for (const timer of [...this.#timers].filter((one) => !before.has(one))) {
      this.#timers.delete(timer);
      timer.run();
    }
  }

  jump(ms: number): void {
    this.elapsedMs += ms;
    for (const timer of [...this.#timers].filter(({ dueMs }) => dueMs <= this.elapsedMs)) {
      if (!this.#timers.has(timer)) continue;
      if (timer.repeatMs === undefined) this.#timers.delete(timer);
      else timer.dueMs = this.elapsedMs + timer.repeatMs;
      timer.run();
    }
  }
}

/** What a killed process gets from every call. */
export function never<T>(): Promise<T> {
  return new Promise(() => undefined);
}
