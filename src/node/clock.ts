/** @module The time of a node, and the schedule of its periodic jobs. */
import { every } from "../base/util/every.js";

/** Periodic jobs, by name. A job handles its own failures. */
export type Jobs = Readonly<Record<string, readonly [intervalMs: number, run: () => void]>>;

export interface NodeClock {
  /** As `Date.now`. */
  readonly now: () => number;
  /** Runs each job at its interval, until the returned function is called. */
  repeat(jobs: Jobs): () => void;
}

export const systemClock: NodeClock = {
  now: () => Date.now(),
  repeat(jobs) {
    const stops = Object.values(jobs).map(([ms, run]) => every(ms, run, { ref: true }));
    return () => stops.forEach((stop) => stop());
  },
};
