/**
 * @module Periodic timers that fire together, in all processes of a cluster. Waking costs an idle process more than most of its
 * periodic work, and a NATS server that gets the members' heartbeats together wakes once for all of them.
 * Do not use them for an event that only one of several members needs to publish: all would publish it at once.
 */

const gridMs = 1000;

/**
 * As `setInterval`, but each call moves to the nearest whole second of the wall clock, or to the nearest multiple of a
 * shorter interval. A step of the clock moves one call by at most half a second. Returns the function that stops the timer.
 */
export function every(
  intervalMs: number,
  run: () => void,
  { ref = false }: { readonly ref?: boolean } = {},
): () => void {
  let timer: NodeJS.Timeout | undefined;
  const schedule = (): void => {
    clearInterval(timer);
    timer = setInterval(fire, untilGrid(intervalMs));
    if (!ref) timer.unref();
  };
  const fire = (): void => {
    schedule();
    run();
  };
  schedule();
  return () => clearInterval(timer);
}

/** The wait of about `intervalMs` after which `every` calls. */
export function untilGrid(intervalMs: number): number {
  const [nowMs, stepMs] = [Date.now(), Math.min(intervalMs, gridMs)];
  return Math.round((nowMs + intervalMs) / stepMs) * stepMs - nowMs;
}
