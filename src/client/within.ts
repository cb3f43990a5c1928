/** @module A wait with an end: for work that knows neither deadline nor AbortSignal. */
import { HsmError } from "../errors.js";

export interface Limits {
  readonly deadlineMs: number;
  readonly signal?: AbortSignal | undefined;
  /** What the caller is told when the deadline comes first. */
  readonly late: () => HsmError;
  /** Called when the wait is over, however: for work that need not go on then. It may be called again. */
  readonly onOver?: () => void;
}

/** What a timer can wait at most. */
const longestMs = 2 ** 31 - 1;

/**
 * The result of `work`, unless the limits come first; it goes on then, unheard.
 * @throws HsmError `ERR_ABORTED`, or what `late` gives
 */
export function within<T>(
  work: Promise<T>,
  { deadlineMs, signal, late, onOver }: Limits,
): Promise<T> {
  return new Promise((resolve, reject) => {
    const leave = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", abort);
      onOver?.();
    };
    const abort = (): void => {
      leave();
      reject(new HsmError("ERR_ABORTED", "the caller gave up"));
    };
    const timer = setTimeout(
      () => {
        leave();
        reject(late());
      },
      Math.min(longestMs, Math.max(0, deadlineMs - Date.now())),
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
