/** @module When time counts towards a deletion delay or a guard's delay: only while an objection could reach this node. */
import { HsmError } from "../../base/errors.js";
import type { HistoryCheck } from "../storage/history-check.js";

export const countEveryMs = 5000;
/** A longer gap means that the process was frozen, and its administrator could not have stopped the delay. */
export const longestCountMs = 60_000;
export const saveEveryMs = 300_000;

export interface WaitOptions {
  readonly historyCheck: Pick<HistoryCheck, "isIntact">;
  /** Reads THSM_KEY to its end. */
  readonly catchUp: () => Promise<void>;
  /** Has the history check compare the streams with what this node has seen of them. */
  readonly requireHistory: () => Promise<void>;
  /** Default: `performance.now`. Delays never read the wall clock. */
  readonly monotonic?: () => number;
}

export function readMonotonic({ monotonic }: Pick<WaitOptions, "monotonic">): number {
  return monotonic?.() ?? performance.now();
}

/** Whether the node has just read THSM_KEY to its end and found the history intact. */
export async function isCurrent({
  catchUp,
  requireHistory,
  historyCheck,
}: WaitOptions): Promise<boolean> {
  try {
    await catchUp();
    await requireHistory();
  } catch (error) {
    if (error instanceof HsmError) return false;
    throw error;
  }
  return historyCheck.isIntact;
}
