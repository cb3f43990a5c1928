/** @module Waiting for what takes its time. */
import { setTimeout as sleep } from "node:timers/promises";

/** Polls until `condition` gives something; fails after `timeoutMs`. */
export async function eventually<T>(
  what: string,
  condition: () => Promise<T | undefined> | T | undefined,
  timeoutMs = 30_000,
): Promise<T> {
  const startMs = Date.now();
  for (;;) {
    const result = await condition();
    if (result !== undefined && result !== false) return result;
    const waitedMs = Date.now() - startMs;
    if (waitedMs > timeoutMs) throw new Error(`waited in vain for ${what}`);
    // Looking takes the processors from what is waited for.
    await sleep(Math.min(50, 10 + waitedMs / 100));
  }
}
