/** @module Adds a deadline and cancellation to promises that have neither. */
import { HsmError } from "../base/errors.js";

interface WaitLimits {
  readonly deadlineMs: number;
  readonly signal?: AbortSignal | undefined;
  /** Creates the error for an expired deadline. */
  readonly late: () => HsmError;
}

/** Clamps a duration to the range that `setTimeout` supports. */
export function timerMs(ms: number): number {
  return Math.min(2 ** 31 - 1, Math.max(0, ms));
}

export function cancelledError(): HsmError {
  return new HsmError("ERR_ABORTED", "the caller cancelled the call");
}

/**
 * Returns the result of `work`, unless the deadline or the signal comes first. In that case `work` continues,
 * and its result is ignored.
 * @throws HsmError `ERR_ABORTED`, or the error from `late`
 */
export function within<T>(work: Promise<T>, { deadlineMs, signal, late }: WaitLimits): Promise<T> {
  return new Promise((resolve, reject) => {
    const cleanUp = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", abort);
    };
    const abort = (): void => {
      cleanUp();
      reject(cancelledError());
    };
    const timer = setTimeout(
      () => {
        cleanUp();
        reject(late());
      },
      timerMs(deadlineMs - Date.now()),
    );
    work.then(resolve, reject);
    work.then(cleanUp, cleanUp);
    if (signal?.aborted === true) abort();
    else signal?.addEventListener("abort", abort, { once: true });
  });
}

/** Like `within`, but it also fails as soon as `hasAdvanced`, which it calls every `intervalMs`, returns false. */
export async function whileAdvancing<T>(
  work: Promise<T>,
  limits: WaitLimits,
  intervalMs: number,
  hasAdvanced: () => boolean,
): Promise<T> {
  let timer;
  const stalled = new Promise<never>((_, reject) => {
    timer = setInterval(() => {
      if (!hasAdvanced()) reject(limits.late());
    }, intervalMs);
  });
  try {
    return await within(Promise.race([work, stalled]), limits);
  } finally {
    clearInterval(timer);
  }
}

/** Resolves when all promises have settled, or after `timeMs`. Leaves no timer that would delay the exit. */
export async function atMost(timeMs: number, promises: Iterable<Promise<unknown>>): Promise<void> {
  let timer;
  const late = new Promise<void>((resolve) => {
    timer = setTimeout(resolve, timeMs);
  });
  await Promise.race([Promise.allSettled(promises), late]);
  clearTimeout(timer);
}

/** Keeps a promise in a set until it settles. The caller remains responsible for its rejection. */
export function track(set: Set<Promise<unknown>>, promise: Promise<unknown>): void {
  set.add(promise);
  const leave = (): void => void set.delete(promise);
  promise.then(leave, leave);
}
