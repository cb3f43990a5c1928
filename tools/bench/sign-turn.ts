/** @module One turn of signing through a cluster's module, and its cost. */
import { StreamReader } from "../../src/streams/access/read.js";
import { streamNames } from "../../src/streams/wire/subjects.js";
import type { BenchCluster } from "./bench-cluster.js";
import type { ProcessTime } from "./bottleneck.js";
import type { Cost } from "./key-calls.js";
import { signLoad, type LoadPlan, type Pace } from "./sign-load.js";
import { busiestPer, growthPer, type KindUsage } from "./usage.js";

/** The streams get room for this many signatures per second. */
export const maxRate: number = 1000;

export interface CostedPace extends Pace {
  /** Per signature. */
  readonly cost: Cost;
}

export interface Turn extends CostedPace {
  readonly requests: number;
  /** Per signature, by the kind of process. */
  readonly busiest: Readonly<Record<string, ProcessTime>>;
}

export async function takeTurn(
  program: string,
  cluster: BenchCluster,
  plan: LoadPlan,
): Promise<Turn> {
  const reader = new StreamReader(cluster.live.connection);
  const count = async (): Promise<number> => (await reader.state(streamNames.requests))?.last ?? 0;
  const earlier = await count();
  // The login's check of the PIN is not part of a signature.
  let atStart: Promise<KindUsage> | undefined;
  const onStart = (): void => void (atStart = cluster.usage());
  const result = await signLoad(program, cluster, { ...plan, onStart });
  const [before, after] = [await atStart, await cluster.usage()];
  if (before === undefined) throw new Error("sign-load did not report its start");
  const cost = growthPer(result.signatures, before.processors, after.processors);
  const busiest = busiestPer(result.signatures, before.each, after.each);
  const application = result.processorMs / result.signatures;
  return {
    ...result,
    requests: (await count()) - earlier,
    cost: { ...cost, application },
    // Its main thread only waits for the callers.
    busiest: { ...busiest, application: { allMs: application, mainMs: 0 } },
  };
}
