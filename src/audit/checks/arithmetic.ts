/**
 * @module Runs an audit's cryptography, on the calling thread or on workers. The rest of an audit is
 * bookkeeping in stream order on one thread.
 */
import { fileURLToPath } from "node:url";
import type { Cluster } from "../../identity/cluster.js";
import type { Attempt, PublicRecord, ThresholdKey } from "../../scheme/index.js";
import type { SignatureClaim } from "../../streams/wire/envelope.js";
import { ThreadPool } from "../../base/util/thread-pool.js";
import type { ArithmeticTask } from "./arithmetic-worker.js";
import { packClaims } from "./claims.js";
import { judgeAll, type SigningAssessment } from "../../keys/evidence/recombine.js";
import type { SigningJob } from "../../keys/evidence/signing-job.js";
import { omitUndefined } from "../../base/util/defined-fields.js";

export interface Arithmetic {
  /** How many message batches may be in flight before the oldest is awaited. */
  readonly batchesAhead: number;
  /** The same limit for `judge` tasks. A message batch may produce many tasks, or only part of one. */
  readonly judgingAhead: number;
  /** Whether each signature is valid. An undefined claim gives false. */
  verify(claims: readonly (SignatureClaim | undefined)[]): boolean[] | Promise<boolean[]>;
  judge(jobs: readonly SigningJob[]): SigningAssessment[] | Promise<SigningAssessment[]>;
  close(): Promise<void>;
}

/** Starts `threads` workers. With one or fewer, the work runs on the calling thread. */
export function openArithmetic(cluster: Cluster, threads: number): Arithmetic {
  return threads <= 1 ? ownThread : new Threads(cluster, threads);
}

const ownThread: Arithmetic = {
  batchesAhead: 0,
  judgingAhead: 0,
  verify: (claims) =>
    claims.map((claim) => claim?.member.identity.verify(claim.signed, claim.signature) === true),
  judge: (jobs) => judgeAll(jobs),
  close: () => Promise.resolve(),
};

const anyAttempt: Attempt = { request: "", parties: [] };

class Threads implements Arithmetic {
  readonly batchesAhead: number;
  readonly judgingAhead: number;
  readonly #cluster: Cluster;
  readonly #pool: ThreadPool<ArithmeticTask, boolean[] | SigningAssessment[]>;
  readonly #inFlight = new Set<Promise<unknown>>();
  /** Each dealing has one key object, which the workers know by a number. */
  readonly #numbers = new WeakMap<ThresholdKey, number>();
  #keys = 0;

  constructor(cluster: Cluster, threads: number) {
    // Keep this small: long-lived batches move to the old generation of the heap and pile up there.
    this.batchesAhead = 2 * threads;
    // Enough to keep every worker busy while this thread reads the next batch.
    this.judgingAhead = 8 * threads;
    this.#cluster = cluster;
    this.#pool = new ThreadPool<ArithmeticTask, boolean[] | SigningAssessment[]>({
      filename: fileURLToPath(new URL("arithmetic-worker.js", import.meta.url)),
      name: "runTask",
      minThreads: threads,
      maxThreads: threads,
      // One running task and one queued, so that no worker waits for this thread.
      concurrentTasksPerWorker: 2,
      resourceLimits: { maxOldGenerationSizeMb: 64, maxYoungGenerationSizeMb: 4 },
    });
  }

  async verify(claims: readonly (SignatureClaim | undefined)[]): Promise<boolean[]> {
    const packed = packClaims(this.#cluster.members, claims);
    const identities = this.#cluster.members.map(({ identity }) => identity.text);
    const task: ArithmeticTask = { type: "verify", identities, packed };
    const verified = (await this.#run(task, [packed.buffer])).values();
    return claims.map((claim) => claim !== undefined && verified.next().value === true);
  }

  async judge(jobs: readonly SigningJob[]): Promise<SigningAssessment[]> {
    const records = new Map<number, PublicRecord>();
    // Send only the fields that the worker reads.
    const plain = jobs.map(({ key, terms, answers, result, recombine }) => {
      const number = this.#numbers.getOrInsertComputed(key, () => ++this.#keys);
      records.getOrInsertComputed(number, () => key.record);
      return {
        key: number,
        terms,
        answers: (recombine ? answers : []).map(({ party, shares, proofs, attempt }) => ({
          party,
          attempt: key.mixesAttempts ? anyAttempt : attempt,
          shares,
          ...omitUndefined({ proofs }),
        })),
        ...(result && { result: { quorum: result.quorum, signatures: result.signatures } }),
        recombine,
      };
    });
    const verdicts = await this.#run({ type: "judge", records, jobs: plain });
    return verdicts.filter((verdict) => typeof verdict !== "boolean");
  }

  async close(): Promise<void> {
    // A result that arrives after the pool is destroyed would raise an unhandled error.
    await Promise.allSettled(this.#inFlight);
    await this.#pool.destroy();
  }

  async #run(
    task: ArithmeticTask,
    transferList?: ArrayBuffer[],
  ): Promise<boolean[] | SigningAssessment[]> {
    // piscina derives its type from the last overload of `postMessage`, but passes the list on as it is.
    const options: object = { transferList };
    const running = this.#pool.run(task, options);
    this.#inFlight.add(running);
    try {
      return await running;
    } finally {
      this.#inFlight.delete(running);
    }
  }
}
