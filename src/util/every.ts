/** @module Periodic timers that wake a process together. Waking costs an idle process more than most of its periodic work. */

const gridMs = 1000;

/**
 * As `setInterval`, but each call moves to the nearest whole second of the monotonic clock, or to the nearest multiple of a
 * shorter interval. Returns the function that stops the timer.
 */
export function every(
  intervalMs: number,
  run: () => void,
  { ref = false }: { readonly ref?: boolean } = {},
): () => void {
  const stepMs = Math.min(intervalMs, gridMs);
  let timer: NodeJS.Timeout | undefined;
  const schedule = (): void => {
    const nowMs = performance.now();
    const dueMs = Math.round((nowMs + intervalMs) / stepMs) * stepMs;
    clearInterval(timer);
    timer = setInterval(fire, Math.ceil(dueMs - nowMs));
    if (!ref) timer.unref();
  };
  const fire = (): void => {
    schedule();
    run();
  };
  schedule();
  return () => clearInterval(timer);
}
