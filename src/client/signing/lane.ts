/**
 * @module A session's calls for one use of one key, and the rule for its next batch. A request costs as much as
 * dozens of its signatures, so the callers fill as few requests as possible, and wait for each other to do so.
 * On separate machines, a large group fills two, so that the client works on one while the nodes work on the other.
 * Between distant sites, no caller waits for an earlier request, because that would cost several round trips.
 */
import { needsGuard } from "../../keys/guard-record.js";
import { needsPreimage } from "../../keys/policy.js";
import { usualMaxInputs } from "../../streams/wire/fields.js";
import type { Call } from "./call.js";
import type { Placement } from "./distance.js";
import { LastShortfall } from "./shortfall.js";
import type { Input, KeyUse } from "./work.js";

/** Keeps a request within the message size limit of every stream, and its evidence small enough to publish. */
const maxBytes = 12 * 1024;
/** The evidence for RSA and ECDSA has several requests, each of which repeats the preimages. */
const maxBytesWithPreimages = 6 * 1024;
/** The weight of the newest request in the mean duration. */
const newestWeight = 1 / 8;
/** A call with less time left than this many mean durations is likely to time out. */
const timeFactor = 3;
/** The window grows by this factor if requests spend most of their time in transit. */
const distantFactor = 4;
/** Batches grow by this factor for a key that allows large requests. */
const largeFactor = 4;
/** A smaller group of callers is split only if it does not fit into one request. */
const unsplitGroup = 16;

/** How long a batch waits for further calls. Each wait follows the mean duration of a request, and so its size. */
export const waitMs = {
  /** For the next of the callers that were just answered, and call again one by one. */
  returning: (meanMs: number): number => Math.min(50, meanMs / 2),
  /** For all of them. Hundreds take longer than any fixed wait, but a trickle of other calls must not prolong it. */
  allReturning: (meanMs: number, callers: number): number => Math.min(callers, meanMs),
  /** For the callers of a request in flight, which may be stuck. */
  inFlight: (meanMs: number, callers: number): number =>
    Math.min(Math.max(250, 4 * callers), 2 * meanMs),
  otherKeys: (meanMs: number): number => Math.min(10, meanMs / 10),
  distant: (meanMs: number): number => Math.min(50, Math.max(10, meanMs / 10)),
};

/** The client's settings of the same names. */
export interface Limits {
  readonly window: number;
  readonly batch: number;
}

export interface QueuedCall extends Input {
  readonly call: Call;
}

/** The calls that a lane would send next. Times are by the monotonic clock, except for the deadline. */
export interface Batch {
  readonly lane: Lane;
  readonly inputs: readonly QueuedCall[];
  readonly bytes: number;
  /** The latest deadline of the calls. */
  readonly deadlineMs: number;
  /** When the lane's oldest waiting call began. */
  readonly sinceMs: number;
  /** A batch is planned again until it is sent, so this is also when it was sent. */
  readonly plannedMs: number;
  /** When the batch stops waiting for more calls. */
  readonly dueMs: number;
}

export class Lane {
  readonly use: KeyUse;
  readonly maxInputs: number;
  /** This many of the key's inputs may always be in flight. The key's policy limits only the size of a request. */
  readonly minCapacity: number;
  readonly lastShortfall: LastShortfall = new LastShortfall();
  /** The exponentially weighted mean duration of a request. Zero while it is unknown. */
  meanMs: number;
  readonly #window: number;
  readonly #maxBytes: number;
  #waiting: QueuedCall[] = [];
  /** Oldest first. */
  #inFlight: Batch[] = [];
  /** How many callers were just answered and have not called again, and until when they are expected. */
  #returning = 0;
  #returnByMs = 0;
  #allReturnByMs = 0;

  constructor(use: KeyUse, { window, batch }: Limits, meanMs: number) {
    this.use = use;
    const { maxInputs, rateLimit = Infinity } = use.record.proposal;
    const most = limitInputs(use, batch);
    // ECDSA's arithmetic is so cheap that a request costs as much as a hundred of its signatures.
    const isLarge = maxInputs > usualMaxInputs && use.key.needsRound && !needsGuard(use.record);
    // Nodes would refuse a batch above the rate limit as a whole.
    this.maxInputs = Math.min(isLarge ? largeFactor * most : most, maxInputs, rateLimit);
    this.minCapacity = window * most;
    this.meanMs = meanMs;
    this.#window = window;
    this.#maxBytes = needsPreimage(use.record) ? maxBytesWithPreimages : maxBytes;
  }

  get isBusy(): boolean {
    return this.#waiting.length + this.#inFlight.length > 0;
  }

  countReturning(nowMs: number): number {
    return nowMs < this.#returnByMs ? this.#returning : 0;
  }

  add(queued: QueuedCall): void {
    this.#waiting.push(queued);
    const { startMs } = queued.call;
    if (this.countReturning(startMs) === 0) return;
    this.#returning -= 1;
    const nextMs = Math.min(startMs + waitMs.returning(this.meanMs), this.#allReturnByMs);
    this.#returnByMs = Math.max(this.#returnByMs, nextMs);
  }

  /** Plans the next batch. Undefined if no call waits, or if the window is full. */
  plan(nowMs: number, placement: Placement): Batch | undefined {
    if (this.#inFlight.length >= this.#window * (placement.isLong ? distantFactor : 1))
      return undefined;
    this.#waiting = this.#waiting.filter(({ call }) => !call.isOver);
    const sinceMs = this.#waiting[0]?.call.startMs;
    if (sinceMs === undefined) return undefined;
    const { size, untilMs } = this.#aim(this.countReturning(nowMs), sinceMs, placement);
    const from = this.#findServable(size);
    const inputs: QueuedCall[] = [];
    let isFull = this.#waiting.length >= size;
    let bytes = 0;
    let deadlineMs = 0;
    for (const queued of this.#waiting.slice(from, from + size)) {
      const own = queued.data.length + (queued.salt?.length ?? 0) + (queued.preimage?.length ?? 0);
      // A single input may exceed the limit.
      if (inputs.length > 0 && bytes + own > this.#maxBytes) {
        isFull = true;
        break;
      }
      inputs.push(queued);
      bytes += own;
      deadlineMs = Math.max(deadlineMs, queued.call.deadlineMs);
    }
    const dueMs = isFull ? nowMs : untilMs;
    return { lane: this, inputs, bytes, deadlineMs, sinceMs, plannedMs: nowMs, dueMs };
  }

  /** Counts the batch as in flight. It must be the one that was planned last. */
  begin(batch: Batch): void {
    const from = this.#waiting.findIndex((queued) => queued === batch.inputs[0]);
    this.#waiting.splice(from, batch.inputs.length);
    this.#inFlight.push(batch);
  }

  end(batch: Batch): void {
    const nowMs = performance.now();
    const weight = this.meanMs === 0 ? 1 : newestWeight;
    this.meanMs += (nowMs - batch.plannedMs - this.meanMs) * weight;
    this.#inFlight = this.#inFlight.filter((other) => other !== batch);
    this.#returning = this.countReturning(nowMs) + batch.inputs.length;
    this.#returnByMs = nowMs + waitMs.returning(this.meanMs);
    this.#allReturnByMs = nowMs + waitMs.allReturning(this.meanMs, this.#returning);
  }

  /** Decides how many calls the next batch should have, and until when it waits for them. */
  #aim(
    returning: number,
    sinceMs: number,
    placement: Placement,
  ): { size: number; untilMs: number } {
    const { maxInputs, meanMs } = this;
    const expected = this.#waiting.length + returning;
    const callers = this.#inFlight.reduce((sum, { inputs }) => sum + inputs.length, expected);
    if (placement.isLong) {
      // Callers that were answered together stay together. Beyond the usual window, a batch also waits for others.
      const group = this.#inFlight.length < this.#window ? expected : maxInputs;
      // Each caller waits for its whole request to be computed. One request stays free for latecomers.
      const part = Math.ceil(callers / Math.max(1, this.#window - 1));
      const size = Math.min(maxInputs, group, Math.max(unsplitGroup, part));
      return { size, untilMs: sinceMs + waitMs.distant(meanMs) };
    }
    const least = placement.isLocal || callers <= unsplitGroup ? 1 : 2;
    const requests = Math.min(this.#window, Math.max(least, Math.ceil(callers / maxInputs)));
    const size = Math.min(maxInputs, Math.ceil(callers / requests));
    let untilMs = returning > 0 ? this.#returnByMs : 0;
    const newest = this.#inFlight.at(-1);
    // A second caller would lose more time than the shared request saves.
    if (newest !== undefined && this.#inFlight.length >= requests && callers > 2)
      untilMs = Math.max(
        untilMs,
        newest.plannedMs + waitMs.inFlight(meanMs, Math.min(callers, maxInputs)),
      );
    return { size, untilMs };
  }

  /**
   * Finds the oldest call that can still be served in time. Under overload, strict FIFO would reach each
   * call just as it expires, and none would succeed. The newest late calls fill any room that is left.
   */
  #findServable(size: number): number {
    const servedMs = Date.now() + timeFactor * this.meanMs;
    const first = this.#waiting.findIndex(({ call }) => call.deadlineMs > servedMs);
    const last = Math.max(0, this.#waiting.length - size);
    return first < 0 ? last : Math.min(first, last);
  }
}

/** The most inputs that a batch for this key may have, if its policy allows it. */
function limitInputs({ record, key }: KeyUse, batch: number): number {
  // Only the nodes check a guard, and they refuse a request as a whole.
  if (needsGuard(record)) return 1;
  // A round makes a request dearer, so its batches are larger. The evidence against a node must still fit into a
  // report. It has every answer, and an Ed25519 share grows with the threshold.
  const roundFactor = key.threshold <= 3 && key.parties <= 5 ? 4 : 2;
  return key.needsRound ? roundFactor * batch : batch;
}
