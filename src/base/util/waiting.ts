/** @module Pauses, bounded waits and polling. Time limits use the monotonic clock. */
import { setTimeout as delay } from "node:timers/promises";

export interface Polling {
  readonly everyMs: number;
  /** The first attempt that ends after this time is the last. */
  readonly limitMs: number;
}

/** Ends early, and without an error, when the signal fires. */
export function pause(ms: number, signal?: AbortSignal): Promise<void> {
  return delay(ms, undefined, { signal }).catch(() => undefined);
}

/** A `pause` that does not keep the process alive. */
export function pauseInBackground(ms: number, signal?: AbortSignal): Promise<void> {
  return delay(ms, undefined, { signal, ref: false }).catch(() => undefined);
}

/** Returns undefined if the work takes longer. It then continues, and its result is ignored. */
export function waitAtMost<T>(ms: number, work: Promise<T>): Promise<T | undefined> {
  return Promise.race([work, delay(ms, undefined, { ref: false })]);
}

/** Reads until the value is final or the time is up. Returns the last value. */
export async function poll<T>(
  read: () => Promise<T>,
  isFinal: (value: T) => boolean,
  { everyMs, limitMs }: Polling,
): Promise<T> {
  const endMs = performance.now() + limitMs;
  for (;;) {
    const value = await read();
    if (isFinal(value) || performance.now() >= endMs) return value;
    await delay(everyMs);
  }
}

/** Returns false if the time is up first. */
export function pollUntil(isDone: () => Promise<boolean>, polling: Polling): Promise<boolean> {
  return poll(isDone, Boolean, polling);
}
