/**
 * @module Runs one test file per core, and further ones while a processor is idle, like `make --load-average`. Some files
 * compute, and others wait for timers. A waiting cluster still costs CPU time, so an overloaded run takes longer in total.
 */
import { availableParallelism, cpus } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { tierOf } from "./tiers.js";
import { Worker, type FileResult } from "./worker.js";

export interface Schedule {
  readonly env: NodeJS.ProcessEnv;
  readonly name?: string | undefined;
  /** Stops the running files, and starts no other. */
  readonly signal: AbortSignal;
  readonly onResult: (result: FileResult) => void;
}

/** A file with a cluster can take a gigabyte of memory. */
const steadyLanes = Math.min(availableParallelism(), 6);
const extraLanes = 2;
/** Most quick files take less time than the longer sample. */
const sampleMs = { quick: 200, other: 1000 };
const leastIdleCores = 0.25;

export async function runFiles(files: readonly string[], schedule: Schedule): Promise<void> {
  const { env, name, signal, onResult } = schedule;
  const queue = [...files];
  const hasWork = (): boolean => queue.length > 0 && !signal.aborted;

  async function runLane(lane: number): Promise<void> {
    let worker: Worker | undefined;
    const stop = (): void => void worker?.stop();
    signal.addEventListener("abort", stop);
    for (;;) {
      // A later lane needs more samples in a row, so that two do not start in the same lull.
      for (let samples = 0; samples < 2 * (lane - steadyLanes) + 1 && hasWork();)
        samples = (await isIdle(queue[0]!)) ? samples + 1 : 0;
      if (!hasWork()) break;
      worker ??= new Worker(env, files.length === 1);
      const result = await worker.run({ file: queue.shift()!, name });
      onResult(result);
      if (result.failures.length === 0) continue;
      // A failed test may have left anything behind.
      await worker.stop();
      worker = undefined;
    }
    signal.removeEventListener("abort", stop);
    const late = await worker?.stop();
    if (late !== undefined) onResult(late);
  }

  await Promise.all(Array.from({ length: steadyLanes + extraLanes }, (_, lane) => runLane(lane)));
}

async function isIdle(next: string): Promise<boolean> {
  const ms = tierOf(next) === "quick" ? sampleMs.quick : sampleMs.other;
  const idleMs = (): number => cpus().reduce((sum, { times }) => sum + times.idle, 0);
  const before = idleMs();
  await sleep(ms);
  return idleMs() - before >= leastIdleCores * ms;
}

/** Unlike that of `thsm`, this one survives a second signal, because npm forwards the Ctrl-C that the terminal has sent. */
export function untilInterrupted(): AbortSignal {
  const interrupted = new AbortController();
  for (const name of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(name, () => interrupted.abort());
  return interrupted.signal;
}
