/** @module Limits the wait for other threads to verify. They are libuv's pool, which a hung file system can block. */
import type { QuorumTracker } from "../../scheme/index.js";

const maxWaitMs = 250;

/** While a job is overdue, the main thread verifies, so that calls do not wait and jobs do not pile up. */
let overdue = 0;

/** Resolves when it is time for `tryCombine`, which does whatever work is left. Undefined if that time is now. */
export function prepareInBackground(tracker: QuorumTracker): Promise<void> | undefined {
  const preparing = overdue > 0 ? undefined : tracker.prepare()?.catch(() => undefined);
  if (preparing === undefined) return undefined;
  return new Promise((resolve) => {
    const timer = setTimeout(() => {
      overdue++;
      void preparing.finally(() => overdue--);
      resolve();
    }, maxWaitMs);
    void preparing.finally(() => {
      clearTimeout(timer);
      resolve();
    });
  });
}
