/** @module Detects that this process did not run for a while, as after Ctrl-Z or a suspension of its host. */

const tickMs = 250;
/** The checks of a cluster wait at least twice as long for an answer. */
const pauseMs = 1000;

/** The wall clock, which also advances while the host sleeps, without the time that this thread has computed. */
function idleClockMs(): number {
  const { user, system } = process.threadCpuUsage();
  return Date.now() - (user + system) / 1000;
}

/**
 * Runs a check again if this process was paused during it. After a pause, timeouts expire before the answers are read, so
 * healthy members look dead. It repeats only once, so that an overloaded host still gets a result.
 */
export async function repeatIfPaused<T>(
  check: () => Promise<T>,
  now: () => number = idleClockMs,
): Promise<T> {
  let [lastMs, wasPaused] = [now(), false];
  const tick = (): boolean => {
    const nowMs = now();
    wasPaused ||= nowMs - lastMs > pauseMs;
    lastMs = nowMs;
    return wasPaused;
  };
  const timer = setInterval(tick, tickMs).unref();
  const first = check();
  await Promise.allSettled([first]);
  clearInterval(timer);
  return await (tick() ? check() : first);
}
