/** @module Calculates which process would limit the signing rate if each had a machine of its own. */

/** CPU time of one process. */
export interface ProcessTime {
  readonly allMs: number;
  readonly mainMs: number;
}

export interface Limit {
  readonly name: string;
  /** Signatures per second. */
  readonly rate: number;
}

interface Candidate {
  readonly name: string;
  /** Whether its main thread runs an event loop, whose work no other core can take over. */
  readonly hasEventLoop: boolean;
}

/** By the kind of process. Agents and auditors are not on a signature's path. */
export const candidates: Readonly<Record<string, Candidate>> = {
  nodes: { name: "busiest node", hasEventLoop: true },
  daemon: { name: "daemon", hasEventLoop: true },
  NATS: { name: "busiest NATS server", hasEventLoop: false },
  application: { name: "application", hasEventLoop: false },
};

/** Returns the lowest limit of each process, the lowest first. `timeOf` gives a kind's time per signature. */
export function limitsOf(timeOf: (kind: string) => ProcessTime, cores: number): Limit[] {
  const limits = Object.entries(candidates).map(([kind, { name, hasEventLoop }]) => {
    const { allMs, mainMs } = timeOf(kind);
    return hasEventLoop && mainMs > allMs / cores
      ? { name: `${name}, main thread`, rate: 1000 / mainMs }
      : { name: `${name}, all cores`, rate: (1000 * cores) / allMs };
  });
  return limits.toSorted((a, b) => a.rate - b.rate);
}
