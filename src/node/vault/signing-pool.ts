/**
 * @module Computes signature shares on worker threads. Each thread is its own pool, so that a key is sent to
 * each once and can be erased from all of them. Owners, and each owner's requests, are served round-robin in
 * small portions, so one signature never waits behind thousands. The main thread computes a lone cheap job,
 * and every job that costs less than a handover.
 */
import { fileURLToPath } from "node:url";
import { HsmError, RoundError } from "../../base/errors.js";
import { Histogram } from "../../base/metrics/measures.js";
import { eraseSecret, holdSecret } from "../../base/native/secrets.js";
import type { Attempt, ProofContext, Round, PartyKey } from "../../scheme/index.js";
import { defined, flattened } from "../../base/util/lists.js";
import { ThreadPool } from "../../base/util/thread-pool.js";
import { FairQuota } from "../../base/util/fair-quota.js";
import {
  Signers,
  type KeyMaterial,
  type Signed,
  type SigningFault,
  type WorkerTask,
} from "./signers.js";

/** One portion in progress and one queued, so that a thread never waits for the main thread. */
const portionsPerThread = 2;
/**
 * A portion costs about as much as eight RSA-2048 shares. Each handover wakes two threads, which cost a fifth
 * of the throughput with one share per portion.
 */
const portionPrice = 8;
/**
 * A share up to this price blocks the main thread for milliseconds at most, and a handover would add much to
 * that.
 */
const maxInlinePrice = 1;
/** The same for a whole batch with a round, which would need two handovers that cost as much as its arithmetic. */
const maxInlineRoundPrice = 4;
/** Handing a job over keeps the main thread about as busy as computing a job of this price. */
const handoverPrice = 0.05;
/** Further ones in one turn of the event loop go to the threads, so that a burst cannot hold up heartbeats. */
const tinyJobsPerTurn = 64;
/** The second step of a round can follow the first at once, so the main thread may postpone this much of its rest. */
const roundCreditMs = 20;

/** A key that the pool can sign with. The share stays in the pool. */
export interface PoolKey {
  readonly handle: number;
  readonly price: PartyKey["price"];
  readonly needsRound: boolean;
  /** The tags cover all inputs of a job, so one thread computes it. */
  readonly roundTags: boolean;
}

export interface ShareJob {
  /** The key's token, for fair scheduling. */
  readonly owner: string;
  readonly key: PoolKey;
  readonly encodedMessages: readonly Uint8Array[];
  readonly attempt: Attempt;
  readonly proof?: ProofContext;
  /** Called before each portion. Returns an error if the job should be cancelled. */
  readonly abortReason: () => HsmError | undefined;
}

/** A round that has begun. Its secrets stay in the pool, because two answers with the same ones would reveal the share. */
interface OpenRound {
  /** This node's round message for each input. */
  readonly words: readonly Uint8Array[];
  /** Works once. `heard` has each party's round messages, in the attempt's order. @throws as `SigningPool.sign` */
  sign(heard: readonly (readonly Uint8Array[] | undefined)[]): Promise<Signed>;
  erase(): void;
}

interface QueuedJob extends ShareJob {
  /** One per input, if the scheme needs a round. */
  readonly rounds?: readonly Round[];
  readonly type: "sign" | "open";
  /** Maximum number of inputs that a thread gets at once. */
  readonly portion: number;
  /** The price of all inputs. */
  readonly price: number;
  readonly results: Signed[];
  next: number;
  inFlight: number;
  readonly resolve: (signed: Signed) => void;
  readonly reject: (error: unknown) => void;
}

interface Thread {
  readonly pool: Pick<Signers, "run">;
  readonly handles: Set<number>;
  inFlight: number;
}

export class SigningPool {
  /** How long a request takes here, waiting for a thread included. */
  readonly signing: Histogram = new Histogram();
  readonly #threads: readonly (Thread & { readonly pool: { destroy(): Promise<void> } })[];
  readonly #main: Thread = { pool: new Signers(), handles: new Set(), inFlight: 0 };
  /**
   * The main thread rests for as long as it has signed. An earlier job implies concurrent callers, who need all
   * cores.
   */
  #restsUntilMs = 0;
  /** Inputs that wait for a thread. */
  readonly #waiting: FairQuota;
  /** The waiting jobs by owner, in round-robin order. */
  readonly #queues = new Map<string, QueuedJob[]>();
  /**
   * Keys in which a thread has found a fault. No thread signs with them until the node restarts, because one
   * wrong ECDSA answer can reveal the key, and this machine has proved unreliable.
   */
  readonly #faults = new WeakMap<PoolKey, HsmError>();
  readonly #materials = new WeakMap<PoolKey, KeyMaterial>();
  #tinyJobs = 0;
  #signed = 0;
  #portions = 0;
  #handles = 0;

  /** `maxWaiting` limits the queued inputs. One owner gets at most half of it. */
  constructor(threads: number, maxWaiting = 8192) {
    this.#waiting = new FairQuota(maxWaiting);
    const filename = fileURLToPath(new URL("signing-worker.js", import.meta.url));
    this.#threads = Array.from({ length: threads }, () => ({
      pool: new ThreadPool<WorkerTask, Signed | SigningFault | undefined>({
        filename,
        name: "runTask",
        minThreads: 1,
        maxThreads: 1,
        concurrentTasksPerWorker: portionsPerThread,
        // A thread keeps little live data, so a small heap stops garbage from accumulating.
        resourceLimits: { maxOldGenerationSizeMb: 64, maxYoungGenerationSizeMb: 4 },
      }),
      handles: new Set<number>(),
      inFlight: 0,
    }));
  }

  /** Inputs that wait for a thread. */
  get waiting(): number {
    return this.#waiting.total;
  }

  /** Whether the threads have work, and how many portions they have finished. */
  get progress(): { isWaiting: boolean; done: number } {
    return { isWaiting: this.#threads.some(({ inFlight }) => inFlight > 0), done: this.#portions };
  }

  /** Signature shares computed so far. */
  get signed(): number {
    return this.#signed;
  }

  /** Takes over a serialized key share: the bytes are moved into locked memory and overwritten. */
  addKey(
    { price, needsRound, record }: PartyKey,
    share: Uint8Array,
    roundTags: boolean = false,
  ): PoolKey {
    const key = { handle: ++this.#handles, price, needsRound, roundTags };
    this.#materials.set(key, { record, share: holdSecret(share), roundTags });
    share.fill(0);
    return key;
  }

  /** Whether a thread has found a fault in the share, so that none signs with it any more. */
  isStopped(key: PoolKey): boolean {
    return this.#faults.has(key);
  }

  /** Overwrites the share. Resolves when no thread holds anything of it. */
  async eraseKey(key: PoolKey): Promise<void> {
    const { handle } = key;
    const material = this.#materials.get(key);
    if (material !== undefined) eraseSecret(material.share);
    for (const thread of [this.#main, ...this.#threads]) {
      if (thread.handles.delete(handle)) await thread.pool.run({ type: "forget", handle });
    }
  }

  /**
   * Computes a share for each encoded message, and proofs if requested.
   * @throws HsmError `ERR_DEADLINE` if the owner's queue is full, the job's `abortReason`, or what signing
   * throws
   */
  sign(job: ShareJob): Promise<Signed> {
    return this.signing.during(this.#run("sign", job));
  }

  /** Begins a round for each encoded message. @throws as `sign` */
  async open(job: ShareJob): Promise<OpenRound> {
    const { roundStarts } = await this.#run("open", job);
    let isUsed = false;
    return {
      words: roundStarts.map(({ word }) => word),
      sign: (heard) => {
        if (isUsed) return Promise.reject(new HsmError("ERR_INTERNAL", "the round is over"));
        isUsed = true;
        const rounds = roundStarts.map(({ secret }, input) => ({
          secret,
          words: heard.map((one) => one?.[input] ?? new Uint8Array()),
        }));
        return this.signing.during(this.#run("sign", { rounds, ...job }));
      },
      erase() {
        isUsed = true;
        // After a failure a thread may still be using these secrets, but its result is discarded.
        for (const { secret } of roundStarts) secret.fill(0);
      },
    };
  }

  #run(type: QueuedJob["type"], job: ShareJob & Pick<QueuedJob, "rounds">): Promise<Signed> {
    const count = job.encodedMessages.length;
    if (!this.#waiting.take(job.owner, count)) {
      return Promise.reject(
        new HsmError(
          "ERR_DEADLINE",
          `this node is overloaded (${this.waiting} inputs are queued): use another node`,
        ),
      );
    }
    const { share, proven } = job.key.price;
    const price = job.proof === undefined ? share : proven;
    const portion = Math.max(1, Math.floor(portionPrice / price));
    return new Promise((resolve, reject) => {
      const progress = { results: [], next: 0, inFlight: 0, resolve, reject };
      this.#enqueue({ type, portion, price: count * price, ...progress, ...job });
      this.#dispatch();
    });
  }

  async close(): Promise<void> {
    for (const handle of this.#main.handles) await this.#main.pool.run({ type: "forget", handle });
    await Promise.all(this.#threads.map(({ pool }) => pool.destroy()));
  }

  /** Appends the job to its owner's queue. */
  #enqueue(job: QueuedJob): void {
    const queue = this.#queues.get(job.owner);
    if (queue === undefined) this.#queues.set(job.owner, [job]);
    else queue.push(job);
  }

  /** Takes the next job, and moves its owner to the back of the rotation. */
  #dequeue(): QueuedJob | undefined {
    const [next] = this.#queues;
    if (next === undefined) return undefined;
    const [owner, queue] = next;
    const job = queue.shift();
    this.#queues.delete(owner);
    if (queue.length > 0) this.#queues.set(owner, queue);
    return job;
  }

  #dispatch(): void {
    for (;;) {
      const thread = this.#threads.reduce((a, b) => (b.inFlight < a.inFlight ? b : a));
      if (thread.inFlight >= portionsPerThread) return;
      const job = this.#dequeue();
      if (job === undefined) return;
      const reason = this.#faults.get(job.key) ?? job.abortReason();
      if (reason !== undefined) {
        this.#drop(job, reason);
        continue;
      }
      const from = job.next;
      const isTiny =
        from === 0 && job.key.needsRound && job.price <= handoverPrice && this.#admitsTiny();
      const isInline = isTiny || (from === 0 && isCheap(job) && this.#isAtRest(job));
      job.next += isInline ? job.encodedMessages.length : this.#sizePortion(job);
      job.inFlight++;
      this.#waiting.give(job.owner, job.next - from);
      if (job.next < job.encodedMessages.length) this.#enqueue(job);
      if (isInline && !isTiny) void this.#runInline(job);
      else void this.#work(isTiny ? this.#main : thread, job, from, job.next);
    }
  }

  #admitsTiny(): boolean {
    if (this.#tinyJobs === 0) setImmediate(() => (this.#tinyJobs = 0));
    return ++this.#tinyJobs <= tinyJobsPerTurn;
  }

  #isAtRest({ key }: QueuedJob): boolean {
    return (
      this.#threads.every(({ inFlight }) => inFlight === 0) &&
      performance.now() + (key.needsRound ? roundCreditMs : 0) >= this.#restsUntilMs
    );
  }

  async #runInline(job: QueuedJob): Promise<void> {
    const beganMs = performance.now();
    const owedMs = Math.max(0, this.#restsUntilMs - beganMs);
    this.#restsUntilMs = Infinity;
    await this.#work(this.#main, job, 0, job.next);
    this.#restsUntilMs = 2 * performance.now() - beganMs + owedMs;
  }

  /** The size of the next portion. A small request is divided among the idle threads. */
  #sizePortion({ key, encodedMessages, next, portion }: QueuedJob): number {
    const left = encodedMessages.length - next;
    if (key.roundTags) return left;
    const idle = this.#threads.filter(({ inFlight }) => inFlight === 0).length;
    return Math.min(portion, Math.ceil(left / Math.max(1, idle)));
  }

  async #work(thread: Thread, job: QueuedJob, from: number, to: number): Promise<void> {
    const { type, key, proof, attempt, rounds = [] } = job;
    const task = {
      type,
      handle: key.handle,
      encodedMessages: job.encodedMessages.slice(from, to),
      first: from,
      attempt,
      rounds: rounds.slice(from, to),
      proof,
      material: thread.handles.has(key.handle) ? undefined : this.#materials.get(key),
    } as const;
    thread.inFlight++;
    try {
      thread.handles.add(key.handle);
      // A thread lacks the signer if it was replaced after a crash, or has evicted it.
      const signed =
        (await thread.pool.run(task)) ??
        (await thread.pool.run({ ...task, material: this.#materials.get(key) }));
      if (signed === undefined)
        throw new HsmError("ERR_INTERNAL", "a signing thread returned no result");
      if ("code" in signed) {
        const error = toError(signed);
        if (error.code === "ERR_INVALID_KEY_SHARE") this.#faults.set(key, error);
        throw error;
      }
      // Another thread may have found a fault while this one worked.
      const fault = this.#faults.get(key);
      if (fault !== undefined) throw fault;
      job.results[from] = signed;
      this.#signed += signed.shares.length;
    } catch (error) {
      this.#drop(job, error);
    } finally {
      // The main thread's work must not hide threads that hang.
      if (thread !== this.#main) this.#portions++;
      thread.inFlight--;
      job.inFlight--;
      this.#dispatch();
    }
    if (job.inFlight === 0 && job.next === job.encodedMessages.length) {
      // `results` is sparse: it is indexed by each portion's first input.
      const parts = defined(job.results);
      job.resolve({
        shares: flattened(parts.map(({ shares }) => shares)),
        proofs: flattened(parts.map(({ proofs }) => proofs)),
        roundStarts: flattened(parts.map(({ roundStarts }) => roundStarts)),
      });
    }
  }

  #drop(job: QueuedJob, error: unknown): void {
    const queue = this.#queues.get(job.owner) ?? [];
    const at = queue.indexOf(job);
    if (at >= 0) queue.splice(at, 1);
    if (queue.length === 0) this.#queues.delete(job.owner);
    this.#waiting.give(job.owner, job.encodedMessages.length - job.next);
    job.next = job.encodedMessages.length;
    job.reject(error);
  }
}

function isCheap({ key, price, encodedMessages }: QueuedJob): boolean {
  if (key.needsRound) return price <= maxInlineRoundPrice;
  return encodedMessages.length === 1 && price <= maxInlinePrice;
}

function toError({ code, message, parties }: SigningFault): HsmError {
  return parties === undefined ? new HsmError(code, message) : new RoundError(parties, message);
}
