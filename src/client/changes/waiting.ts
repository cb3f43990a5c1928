/** @module The waits of a key change. */
import { setTimeout as delay } from "node:timers/promises";
import { cancelledError } from "../deadline.js";
import type { KeyRecords } from "../keys/key-records.js";

interface Reader {
  readonly keys: KeyRecords;
}

const heartbeatPollMs = 100;

/**
 * Waits until `isDone` holds or one of the `limits` fires. `isDone` is called now and after every key event.
 * @throws HsmError `ERR_ABORTED` or `ERR_DEADLINE` if `signal` fires
 */
export async function waitFor(
  { keys }: Reader,
  isDone: () => boolean,
  signal: AbortSignal,
  ...limits: AbortSignal[]
): Promise<void> {
  // `AbortSignal.any` would leave a reference in `signal` for each wait, and a restore may wait for weeks.
  const signals = [signal, ...limits];
  const stop = new AbortController();
  const abort = (): void => stop.abort(signal.reason);
  for (const one of signals) one.addEventListener("abort", abort);
  if (signals.some(({ aborted }) => aborted)) abort();
  try {
    await keys.until("", () => isDone() || undefined, stop.signal);
  } catch (error) {
    if (signal.aborted || !stop.signal.aborted) throw error;
  } finally {
    for (const one of signals) one.removeEventListener("abort", abort);
  }
}

/** Waits until `isDone` has held for each item. An event costs one test, however many items remain. @throws as `waitFor` */
export function waitForEach<T>(
  bus: Reader,
  items: readonly T[],
  isDone: (item: T) => boolean,
  signal: AbortSignal,
  limitMs: number,
): Promise<void> {
  const rest = [...items];
  const isEmpty = (): boolean => {
    for (let last = rest.at(-1); last !== undefined && isDone(last); last = rest.at(-1)) rest.pop();
    return rest.length === 0;
  };
  return waitFor(bus, isEmpty, signal, AbortSignal.timeout(limitMs));
}

/** For conditions that no event announces. @throws HsmError `ERR_ABORTED` */
export async function sleepOrThrow(ms: number, signal: AbortSignal): Promise<void> {
  await delay(ms, undefined, { signal }).catch(() => Promise.reject(cancelledError()));
}

/** Waits at most `ms` for a condition on the nodes' heartbeats. @throws as `sleepOrThrow` */
export async function awaitHeartbeats(
  isDone: () => boolean,
  ms: number,
  signal: AbortSignal,
): Promise<void> {
  const endsMs = performance.now() + ms;
  while (!isDone() && performance.now() < endsMs) await sleepOrThrow(heartbeatPollMs, signal);
}
