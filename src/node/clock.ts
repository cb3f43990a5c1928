/** @module The time of a node, and the schedule of its periodic jobs. */

/** By name. A job handles its own failures. */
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
    const timers = Object.values(jobs).map(([intervalMs, run]) => setInterval(run, intervalMs));
    return () => timers.forEach((timer) => clearInterval(timer));
  },
};
