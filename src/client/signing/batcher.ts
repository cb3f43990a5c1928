/**
 * @module Batches concurrent calls for one key, because messaging costs per request and exponentiation per
 * input. A few callers share two requests, which are sent at once. With more callers, each request waits
 * briefly to fill, because the callers of an answered request submit their next inputs one by one. If `grouping.ts` has measured that it
 * is faster, callers wait for each other and fill as few requests as possible. Between distant sites,
 * no caller waits for an earlier request, because that would cost several round trips.
 */
import { HsmError } from "../../errors.js";
import { atMost } from "../deadline.js";
import { Backlog } from "./backlog.js";
import { Grouping } from "./grouping.js";
import { LastShortfall } from "./shortfall.js";

export interface Item {
  readonly data: Uint8Array;
  readonly encoded: Uint8Array;
  readonly salt: Uint8Array | undefined;
  readonly preimage?: Uint8Array | undefined;
  readonly deadlineMs: number;
  readonly resolve: (signature: Uint8Array) => void;
  readonly reject: (error: Error) => void;
  /** An item whose call is over is skipped. */
  readonly call: { readonly isOver: boolean };
}

const fewestInputs = 4;
/** The approximate number of requests in the moving average of their duration. */
const averagedRequests = 8;
/** A call with less time left than this many mean request durations is likely to time out. */
const timeFactor = 3;
/** Grouped callers wait at most this many mean durations for a request in flight, which may be stuck. */
const joinFactor = 2;
const maxJoinMs = 250;
/** Callers that were just answered are expected back within this multiple of `gatherMs`. */
const returnFactor = 3;
/** The window grows by this factor if requests spend most of their time in transit. */
const distantFactor = 4;
const distantGatherMs = { min: 10, max: 50 };
/** A smaller group of callers is not split between distant sites. */
const unsplitGroup = 16;

/** How many requests may be in flight, how many inputs the next one should have, and how long it waits for them. */
interface Plan {
  readonly requests: number;
  readonly wanted: number;
  readonly waitMs: number;
}

export interface BatcherOptions {
  /** The maximum number of requests in flight. */
  readonly window: number;
  /** The maximum number of inputs per request. */
  readonly batch: number;
  /**
   * The inputs per request that justify a third request in flight. Default 4. Two requests are always allowed,
   * so that one is computed while the other is published or combined.
   */
  readonly inputsPerExtraRequest?: number;
  /** The maximum total size of a request's inputs. A single input may exceed it. */
  readonly batchBytes: number;
  /** How long a request waits to fill, given the mean request duration. */
  readonly gatherMs: (meanMs: number) => number;
  readonly isDistant?: () => boolean;
  /** Calls back at the end of this event loop turn. Default `setImmediate`. */
  readonly defer?: (send: () => void) => void;
  /** Shared with the other batchers of the key. */
  readonly backlog?: Backlog;
  readonly grouping?: Pick<Grouping, "isTogether" | "count" | "learn">;
  /** Throws if an item cannot be signed. Called just before sending, so that expired items cost nothing. */
  readonly require?: (items: readonly Item[]) => void;
  /** Signs the items in one request, and returns one signature per item. */
  readonly sign: (items: readonly Item[]) => Promise<readonly Uint8Array[]>;
  /**
   * Awaited before the signatures are returned. It does not count towards the backlog, so it delays no other
   * session.
   */
  readonly beforeReturn?: (items: readonly Item[]) => Promise<void>;
}

export class Batcher {
  readonly #options: BatcherOptions;
  readonly #backlog: Backlog;
  readonly #grouping: NonNullable<BatcherOptions["grouping"]>;
  readonly #lastShortfall = new LastShortfall();
  #waiting: Item[] = [];
  #inFlight = 0;
  /** The number of inputs in flight. */
  #inputs = 0;
  /** The exponentially weighted mean duration of a request. */
  #meanMs = 0;
  #requests = 0;
  /** How many callers there were when the last request ended, and until when they are expected back. */
  #expected = { callers: 0, untilMs: 0 };
  /** How many callers were just answered, and have not called again. */
  #returning = 0;
  #isScheduled = false;
  #onIdle: (() => void) | undefined;
  #gathering: NodeJS.Timeout | undefined;

  constructor(options: BatcherOptions) {
    this.#options = options;
    this.#backlog = options.backlog ?? new Backlog(Infinity);
    this.#grouping = options.grouping ?? new Grouping();
  }

  get isIdle(): boolean {
    return this.#inFlight === 0 && this.#waiting.length === 0;
  }

  get #callers(): number {
    return this.#inputs + this.#waiting.length;
  }

  add(item: Item): void {
    this.#grouping.count(this.#callers);
    this.#waiting.push(item);
    if (this.#returning > 0) this.#returning -= 1;
    this.#schedule();
  }

  /** Waits up to the timeout for all items. Those that have not been sent by then fail. */
  async close(timeoutMs: number): Promise<void> {
    if (this.isIdle) return;
    await atMost(timeoutMs, [new Promise<void>((resolve) => (this.#onIdle = resolve))]);
    fail(this.#waiting.splice(0), new HsmError("ERR_ABORTED", "the session was closed"));
  }

  /** Defers sending to the end of this event loop turn, so that simultaneous calls share a request. */
  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    (this.#options.defer ?? setImmediate)(() => {
      this.#isScheduled = false;
      this.#send();
    });
  }

  /** Sends at most `most` requests. With `isLate`, it does not wait for more items. */
  #send(isLate = false, most = Infinity): void {
    const isDistant = this.#options.isDistant?.() === true;
    const window = this.#options.window * (isDistant ? distantFactor : 1);
    if (this.#inFlight >= window || this.#backlog.isWaiting(this.#turn)) return;
    this.#waiting = this.#waiting.filter(({ call }) => !call.isOver);
    const { requests, wanted, waitMs } = isDistant ? this.#distantPlan() : this.#plan();
    const allowed = Math.min(requests, this.#inFlight + most);
    while (this.#waiting.length > 0 && this.#inFlight < allowed) {
      if (!this.#backlog.hasCapacity) {
        this.#backlog.wait(this.#turn);
        break;
      }
      if (this.#waiting.length < wanted && !isLate) {
        this.#gathering ??= setTimeout(() => this.#send(true), waitMs);
        return;
      }
      const from = this.#first(wanted);
      const items = this.#signable(this.#waiting.splice(from, this.#fitting(from, wanted)));
      if (items.length > 0) void this.#run(items);
    }
    this.#endGathering();
    if (this.isIdle) this.#onIdle?.();
  }

  /** Callers that were answered together stay together. Beyond the usual window, a request also waits for others. */
  #distantPlan(): Plan {
    const { window, batch } = this.#options;
    const group = this.#inFlight < window ? this.#waiting.length + this.#stillReturning : batch;
    // Each caller waits for its whole request to be computed. One request stays free for latecomers.
    const part = Math.ceil((this.#callers + this.#stillReturning) / Math.max(1, window - 1));
    return {
      requests: distantFactor * window,
      wanted: Math.min(batch, group, Math.max(unsplitGroup, part)),
      waitMs: Math.min(distantGatherMs.max, Math.max(distantGatherMs.min, this.#meanMs / 10)),
    };
  }

  get #stillReturning(): number {
    return performance.now() < this.#expected.untilMs ? this.#returning : 0;
  }

  #plan(): Plan {
    const { window, batch, inputsPerExtraRequest = fewestInputs, gatherMs } = this.#options;
    const requests = Math.min(
      window,
      Math.max(2, Math.ceil(this.#callers / inputsPerExtraRequest)),
    );
    const { callers: before, untilMs } = this.#expected;
    const all = Math.max(this.#callers, performance.now() < untilMs ? before : 0);
    const full = Math.ceil(all / batch);
    if (!this.#grouping.isTogether || full >= requests) {
      // Without the returning callers, one group more than there are requests would form, and all would stay small.
      const wanted = Math.min(batch, Math.ceil(all / requests));
      return { requests, wanted, waitMs: gatherMs(this.#meanMs) };
    }
    const joinMs = Math.min(maxJoinMs, joinFactor * this.#meanMs);
    const waitMs = this.#inFlight > 0 ? joinMs : untilMs - performance.now();
    return { requests, wanted: Math.floor(all / full), waitMs: Math.max(0, waitMs) };
  }

  readonly #turn = (): void => {
    this.#send(true, 1);
    this.#schedule();
  };

  /** Nodes refuse a request as a whole, so an unsignable input is failed here, without the others. */
  #signable(items: readonly Item[]): readonly Item[] {
    try {
      this.#options.require?.(items);
      return items;
    } catch (error) {
      if (items.length > 1) return items.flatMap((item) => this.#signable([item]));
      fail(items, error);
      return [];
    }
  }

  /**
   * The index of the oldest item that can still be served in time. Under overload, strict FIFO would reach each
   * item just as it expires, and none would succeed. If all are late, the newest have the best chance.
   */
  #first(wanted: number): number {
    const servedMs = Date.now() + timeFactor * this.#meanMs;
    const first = this.#waiting.findIndex(({ deadlineMs }) => deadlineMs > servedMs);
    return first < 0 ? Math.max(0, this.#waiting.length - wanted) : first;
  }

  /** How many items from `from` on fit into one request, at most `wanted`. */
  #fitting(from: number, wanted: number): number {
    const next = this.#waiting.slice(from, from + wanted);
    let bytes = 0;
    const tooMuch = next.findIndex(({ data, salt, preimage }) => {
      bytes += data.length + (salt?.length ?? 0) + (preimage?.length ?? 0);
      return bytes > this.#options.batchBytes;
    });
    return tooMuch < 0 ? wanted : Math.max(1, tooMuch);
  }

  #endGathering(): void {
    clearTimeout(this.#gathering);
    this.#gathering = undefined;
  }

  async #run(items: readonly Item[]): Promise<void> {
    this.#inFlight += 1;
    this.#inputs += items.length;
    const startedMs = performance.now();
    try {
      const signatures = await this.#backlog.during(items.length, this.#options.sign(items));
      await this.#options.beforeReturn?.(items);
      for (const [index, item] of items.entries()) {
        const signature = signatures[index];
        if (signature === undefined) item.reject(new HsmError("ERR_INTERNAL", "signature missing"));
        else item.resolve(signature);
      }
    } catch (error) {
      fail(items, this.#lastShortfall.causeOf(error, lastDeadline(items)));
    } finally {
      const endedMs = performance.now();
      this.#meanMs +=
        (endedMs - startedMs - this.#meanMs) / Math.min(++this.#requests, averagedRequests);
      const untilMs = endedMs + returnFactor * this.#options.gatherMs(this.#meanMs);
      this.#returning = this.#stillReturning + items.length;
      this.#expected = { callers: this.#callers, untilMs };
      // Release the callers that were waiting for this request.
      if (this.#grouping.isTogether) this.#endGathering();
      this.#grouping.learn(items.length, this.#callers);
      this.#inFlight -= 1;
      this.#inputs -= items.length;
      this.#schedule();
    }
  }
}

export function lastDeadline(items: readonly Item[]): number {
  return Math.max(...items.map(({ deadlineMs }) => deadlineMs));
}

function fail(items: readonly Item[], error: unknown): void {
  const failure = error instanceof Error ? error : new Error(String(error));
  for (const item of items) item.reject(failure);
}
