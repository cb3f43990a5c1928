/**
 * @module Runs an audit in one pass: first THSM_KEY, which defines the keys, then requests, shares and results
 * together.
 *
 * An entry passes through sources → merge → admit.open → (signature) → Audit.see → … → (arithmetic) →
 * Audit.conclude. The steps in parentheses may run on workers, several batches at a time.
 */
import { HsmError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { open, type Opened } from "./admit.js";
import { openArithmetic, type Arithmetic } from "./arithmetic.js";
import { Audit } from "./audit.js";
import type { AuditOptions } from "./audit-options.js";
import type { AuditItem, AuditSummary, VerifyProgress } from "./audit-items.js";
import type { Finding } from "./findings.js";
import { merge, type StreamEntry } from "../history/merge.js";
import type { SigningAssessment } from "../../keys/evidence/recombine.js";
import type { SigningJob } from "../../keys/evidence/signing-job.js";
import type { Signing } from "./signing-record.js";
import type { HistorySource } from "../history/sources.js";

export interface VerifyOptions extends AuditOptions {
  /** The number of threads for cryptography. Default 1, which uses the caller's thread. */
  readonly threads?: number;
  readonly signal?: AbortSignal;
  /** Called periodically with the number of entries read, and the total. */
  readonly onProgress?: (progress: VerifyProgress) => void;
}

const entriesPerBatch = 64;
const inputsPerBatch = 32;

/**
 * Verifies an audit log, yields its findings, and returns the summary.
 * @throws HsmError `ERR_ABORTED`, or the source's read error; the outcome is then unknown
 */
export async function* verifyHistory(
  source: HistorySource,
  cluster: Cluster,
  options: VerifyOptions = {},
): AsyncGenerator<Finding, AuditSummary, undefined> {
  const items = replayHistory(source, cluster, { ...options, events: false, signings: false });
  for (;;) {
    const step = await items.next();
    if (step.done === true) return step.value;
    if (step.value.type === "finding") yield step.value.finding;
  }
}

/**
 * Like `verifyHistory`, but also yields each verified message and each signing with its verdict, if `options`
 * asks for them. Messages are in order within a stream. A finding follows the message that shows it.
 */
export async function* replayHistory(
  source: HistorySource,
  cluster: Cluster,
  options: VerifyOptions = {},
): AsyncGenerator<AuditItem, AuditSummary, undefined> {
  // First, because threads take a while to start.
  const arithmetic = openArithmetic(cluster, options.threads ?? 1);
  try {
    const audit = new Audit(cluster, await source.bounds(), options, source);
    audit.expectCheckpoints((await source.checkpoints?.()) ?? []);
    const pipeline = new Pipeline(audit, arithmetic);
    const onRead = audit.gaps.read.bind(audit.gaps);
    for (const streams of [["THSM_KEY"], ["THSM_REQ", "THSM_SHARE", "THSM_AUDIT"]] as const) {
      for await (const batch of inBatches(merge(source, streams, onRead))) {
        if (options.signal?.aborted === true) {
          throw new HsmError("ERR_ABORTED", "the audit was stopped");
        }
        await pipeline.take(batch.map(({ stream, entry }) => open(cluster, stream, entry)));
        options.onProgress?.(audit.progress);
        yield* audit.takeItems();
      }
    }
    // Batches keep their order, so key events are applied before the signings that use the keys.
    await pipeline.drain();
    audit.finish();
    await pipeline.drain();
    audit.close((await source.damage?.()) ?? []);
    yield* audit.takeItems();
    options.onProgress?.(audit.progress);
    const mark = audit.mark();
    if (mark !== undefined) options.onMark?.(mark);
    return audit.summary();
  } finally {
    await arithmetic.close();
  }
}

/** Passes each item of `verifyHistory` or `replayHistory` to `onItem`, and returns the summary, which `for await` drops. */
export async function consumeAudit<Item>(
  audit: AsyncGenerator<Item, AuditSummary>,
  onItem: (item: Item) => void,
): Promise<AuditSummary> {
  for (;;) {
    const step = await audit.next();
    if (step.done === true) return step.value;
    onItem(step.value);
  }
}

/** Passes batches through the cryptographic checks, first in, first out. */
class Pipeline {
  readonly #audit: Audit;
  readonly #arithmetic: Arithmetic;
  readonly #opened: {
    readonly batch: readonly Opened[];
    /** For each entry, whether an earlier audit verified its signature. */
    readonly known: readonly boolean[];
    readonly signed: boolean[] | Promise<boolean[]>;
  }[] = [];
  readonly #judged: {
    readonly signings: readonly Signing[];
    readonly verdicts: SigningAssessment[] | Promise<SigningAssessment[]>;
  }[] = [];
  #signings: Signing[] = [];
  #jobs: SigningJob[] = [];
  #inputs = 0;

  constructor(audit: Audit, arithmetic: Arithmetic) {
    this.#audit = audit;
    this.#arithmetic = arithmetic;
  }

  async take(batch: readonly Opened[]): Promise<void> {
    const known = batch.map((opened) => this.#audit.takeKnown(opened));
    const signed = this.#arithmetic.verify(
      batch.map(({ claim }, index) => (known[index] === true ? undefined : claim)),
    );
    this.#opened.push({ batch, known, signed: handled(signed) });
    while (this.#opened.length > this.#arithmetic.batchesAhead) await this.#see();
  }

  /** Waits until no batch is in flight. */
  async drain(): Promise<void> {
    while (this.#opened.length > 0) await this.#see();
    this.#collect();
    this.#send();
    while (this.#judged.length > 0) await this.#conclude();
  }

  async #see(): Promise<void> {
    const next = this.#opened.shift();
    if (next === undefined) return;
    const signed = await next.signed;
    for (const [index, opened] of next.batch.entries()) {
      this.#audit.see(opened, signed[index] === true || next.known[index] === true);
    }
    this.#collect();
    while (this.#judged.length > this.#arithmetic.judgingAhead) await this.#conclude();
  }

  #collect(): void {
    for (const signing of this.#audit.takeSettled()) {
      const job = this.#audit.jobOf(signing);
      if (job === undefined) {
        this.#audit.conclude(signing, undefined);
        continue;
      }
      this.#signings.push(signing);
      this.#jobs.push(job);
      this.#inputs += job.terms.inputs.length;
      if (this.#inputs >= inputsPerBatch) this.#send();
    }
  }

  #send(): void {
    if (this.#jobs.length === 0) return;
    const verdicts = handled(this.#arithmetic.judge(this.#jobs));
    this.#judged.push({ signings: this.#signings, verdicts });
    this.#signings = [];
    this.#jobs = [];
    this.#inputs = 0;
  }

  async #conclude(): Promise<void> {
    const next = this.#judged.shift();
    if (next === undefined) return;
    const verdicts = await next.verdicts;
    for (const [index, signing] of next.signings.entries()) {
      this.#audit.conclude(signing, verdicts[index]);
    }
  }
}

/** The promise is awaited later. Until then, its rejection must not count as unhandled. */
function handled<T>(value: T | Promise<T>): T | Promise<T> {
  if (value instanceof Promise) value.catch(() => undefined);
  return value;
}

async function* inBatches(entries: AsyncIterable<StreamEntry>): AsyncGenerator<StreamEntry[]> {
  let batch: StreamEntry[] = [];
  for await (const entry of entries) {
    batch.push(entry);
    if (batch.length < entriesPerBatch) continue;
    yield batch;
    batch = [];
  }
  if (batch.length > 0) yield batch;
}
