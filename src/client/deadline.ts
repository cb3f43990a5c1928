/** @module A wait with an end: for work that knows neither deadline nor AbortSignal. */
import { HsmError } from "../errors.js";

export interface Limits {
  readonly deadlineMs: number;
  readonly signal?: AbortSignal | undefined;
  /** What the caller is told when the deadline comes first. */
  readonly late: () => HsmError;
}

/** As much of it as a timer can wait. */
export function timerMs(ms: number): number {
  return Math.min(2 ** 31 - 1, Math.max(0, ms));
}

export function gaveUp(): HsmError {
  return new HsmError("ERR_ABORTED", "the caller cancelled the call");
}

/**
 * The result of `work`, unless the limits come first; it goes on then, unheard.
 * @throws HsmError `ERR_ABORTED`, or what `late` gives
 */
export function within<T>(work: Promise<T>, { deadlineMs, signal, late }: Limits): Promise<T> {
  return new Promise((resolve, reject) => {
    const leave = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", abort);
    };
    const abort = (): void => {
      leave();
      reject(gaveUp());
    };
    const timer = setTimeout(
      () => {
        leave();
        reject(late());
      },
      timerMs(deadlineMs - Date.now()),
    );
    work.then(resolve, reject);
    work.then(leave, leave);
    if (signal?.aborted === true) abort();
    else signal?.addEventListener("abort", abort, { once: true });
  });
}

/** Resolves when all have settled, or the time is over. No timer is left to keep a command from ending. */
export async function atMost(timeMs: number, promises: Iterable<Promise<unknown>>): Promise<void> {
  let timer;
  const late = new Promise<void>((resolve) => {
    timer = setTimeout(resolve, timeMs);
  });
  await Promise.race([Promise.allSettled(promises), late]);
  clearTimeout(timer);
}
