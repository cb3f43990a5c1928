/**
 * @module A clock that moves only when a test moves it, while files and sockets stay real. It replaces the timers,
 * `Date.now` and `performance.now`. The mock timers of Node.js cover neither `performance.now` nor `refresh`.
 * `new Date()` without an argument still shows real time.
 * `eventually` does not work while it is installed: use `clock.until`.
 */
import { syncBuiltinESMExports } from "node:module";
import timers from "node:timers/promises";
import { replacements } from "./replace.js";

const { setTimeout: realSleep, setImmediate: turn } = timers;
const realNow = Date.now;
const realClear = clearTimeout;
const responseTimeoutMs = 30_000;

interface Timer {
  dueMs: number;
  readonly repeatMs: number | undefined;
  readonly run: () => void;
}

/** Create it at the top of a `describe`: it uninstalls itself before that suite's other `afterEach` hooks run. */
export class VirtualClock {
  /** Virtual time since `install`. */
  elapsedMs = 0;
  readonly #replace = replacements();
  readonly #timers = new Set<Timer>();
  #starts = 0;

  constructor() {
    afterEach(() => this.uninstall());
  }

  /** Timers that exist already keep running in real time. Those of `every` become virtual after their next call. */
  install(): void {
    this.elapsedMs = 0;
    // A whole second, so that sums of virtual times are exact, and `every` fires at the same times in each run.
    const date = 1000 * Math.ceil(Date.now() / 1000);
    const monotonic = 1000 * Math.ceil(performance.now() / 1000);
    const start =
      (repeats: boolean) =>
      (callback: (...args: unknown[]) => void, ms = 0, ...args: unknown[]): Timer =>
        this.#start(() => callback(...args), ms, repeats);
    const clear = (timer: never): void => {
      if (!this.#timers.delete(timer)) realClear(timer);
    };
    const sleep = (ms = 0, value?: unknown, { signal }: { signal?: AbortSignal } = {}) =>
      new Promise((resolve, reject) => {
        signal?.throwIfAborted();
        signal?.addEventListener("abort", () => reject(new Error("aborted")), { once: true });
        this.#start(() => resolve(value), ms, false);
      });
    this.#replace.value(Date, "now", () => date + this.elapsedMs);
    this.#replace.value(performance, "now", () => monotonic + this.elapsedMs);
    this.#replace.value(globalThis, "setTimeout", start(false) as never);
    this.#replace.value(globalThis, "setInterval", start(true) as never);
    this.#replace.value(globalThis, "clearTimeout", clear as never);
    this.#replace.value(globalThis, "clearInterval", clear as never);
    this.#replace.value(timers, "setTimeout", sleep as never);
    syncBuiltinESMExports();
  }

  /** Timers that were started meanwhile never fire. */
  uninstall(): void {
    this.#timers.clear();
    this.#replace.restore();
    syncBuiltinESMExports();
  }

  /** Time until the next timer that does not repeat. */
  get nextTimeoutMs(): number {
    const once = [...this.#timers].filter(({ repeatMs }) => repeatMs === undefined);
    return Math.min(...once.map(({ dueMs }) => dueMs)) - this.elapsedMs;
  }

  /** Fires the timers that fall due, in order. Promises and immediates run between them; I/O may not. */
  async advance(ms: number): Promise<void> {
    const endMs = this.elapsedMs + ms;
    do await this.#settle();
    while (this.#fireNext(endMs));
    this.elapsedMs = endMs;
  }

  /** Advances from timer to timer until `work` settles. For work without I/O. */
  async run<T>(work: Promise<T>): Promise<T> {
    const isOver = settled(work);
    for (await this.#settle(); !isOver(); await this.#settle()) {
      if (!this.#fireNext(Infinity)) break;
    }
    return await work;
  }

  /** Waits in real time, while this clock stands still. */
  async until(what: string, condition: () => boolean): Promise<void> {
    for (const deadline = realNow() + responseTimeoutMs; !condition(); await realSleep(5)) {
      if (realNow() > deadline) throw new Error(`waited in vain for ${what}`);
    }
  }

  /** Turns the event loop until nobody has started a timer for several turns: chains of immediates end first. */
  async #settle(): Promise<void> {
    for (let quiet = 0; quiet < 4; quiet++) {
      const before = this.#starts;
      await turn();
      if (this.#starts !== before) quiet = 0;
    }
  }

  #start(run: () => void, wantedMs: number, repeats: boolean): Timer {
    this.#starts += 1;
    const ms = wantedMs >= 1 ? Math.trunc(wantedMs) : 1;
    const timer = {
      dueMs: 0,
      repeatMs: repeats ? ms : undefined,
      run,
      ref: (): Timer => timer,
      unref: (): Timer => timer,
      refresh: (): Timer => {
        timer.dueMs = this.elapsedMs + ms;
        this.#timers.add(timer);
        return timer;
      },
    };
    return timer.refresh();
  }

  #fireNext(untilMs: number): boolean {
    let next: Timer | undefined;
    for (const timer of this.#timers) if (timer.dueMs < (next?.dueMs ?? Infinity)) next = timer;
    if (next === undefined || next.dueMs > untilMs) return false;
    this.elapsedMs = next.dueMs;
    if (next.repeatMs === undefined) this.#timers.delete(next);
    else next.dueMs += next.repeatMs;
    next.run();
    return true;
  }
}

/** Returns a function that tells whether `work` has settled. */
export function settled(work: Promise<unknown>): () => boolean {
  let isSettled = false;
  void Promise.allSettled([work]).then(() => (isSettled = true));
  return () => isSettled;
}
