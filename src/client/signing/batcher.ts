/**
 * @module Concurrent wishes for one key become few requests: a request goes out at once while few
 * are under way, and what waits meanwhile goes out together. Messaging is paid per request, the
 * exponentiations per input. So few callers share two requests, and when there are more callers than requests may be
 * under way, each request waits a moment until it carries its share of them: callers come back for more one after another.
 * Where that has proved faster (`grouping.ts`), callers wait for each other and fill as few requests as they can.
 */
import { HsmError } from "../../errors.js";
import { atMost } from "../deadline.js";
import { Backlog } from "./backlog.js";
import { Grouping } from "./grouping.js";

export interface Item {
  readonly data: Uint8Array;
  readonly encoded: Uint8Array;
  readonly salt: Uint8Array | undefined;
  readonly deadlineMs: number;
  readonly resolve: (signature: Uint8Array) => void;
  readonly reject: (error: Error) => void;
  /** Set when nobody waits for the item any more: leave it out. */
  readonly call: { readonly isOver: boolean };
}

const fewestInputs = 4;
/** About so many requests say what the next one will take. */
const remembered = 8;
/** Who has less time left than so many requests take may well be late. */
const timeFactor = 3;
/** Who goes together waits for a request under way so many times what one takes: it may be stuck. */
const joinFactor = 2;
const mostJoinMs = 250;
/** And so many times as long as others for those who have just been answered. */
const returnFactor = 3;

export interface BatcherOptions {
  /** Most requests under way at once. */
  readonly window: number;
  /** Most inputs in a request. */
  readonly batch: number;
  /**
   * A third request is worth its messages when each carries so many, by default 4. Two may always be: while one is
   * computed, the other is published or combined.
   */
  readonly fewest?: number;
  /** Most bytes of all its inputs together; one alone may have more. */
  readonly batchBytes: number;
  /** How long a request waits for its share of the callers, when requests take `meanMs`. */
  readonly gatherMs: (meanMs: number) => number;
  /** What it shares with other batchers of its key. */
  readonly backlog?: Backlog;
  readonly grouping?: Pick<Grouping, "isTogether" | "count" | "learn">;
  /** Throws when one of the items cannot be signed. Asked when their turn has come: who is never served costs nothing. */
  readonly require?: (items: readonly Item[]) => void;
  /** Signs the items together; one signature an item. */
  readonly sign: (items: readonly Item[]) => Promise<readonly Uint8Array[]>;
  /** What else their signatures wait for. That is none of the nodes' work, and keeps no other session waiting. */
  readonly release?: (items: readonly Item[]) => Promise<void>;
}

export class Batcher {
  readonly #options: BatcherOptions;
  readonly #backlog: Backlog;
  readonly #grouping: NonNullable<BatcherOptions["grouping"]>;
  #waiting: Item[] = [];
  #underWay = 0;
  /** Inputs of the requests under way. */
  #inputs = 0;
  /** What a request takes, exponentially weighted. */
  #meanMs = 0;
  #requests = 0;
  /** How many callers there were when the last request ended, and until when they are expected back. */
  #expected = { callers: 0, untilMs: 0 };
  #isScheduled = false;
  #onIdle: (() => void) | undefined;
  #gathering: NodeJS.Timeout | undefined;

  constructor(options: BatcherOptions) {
    this.#options = options;
    this.#backlog = options.backlog ?? new Backlog(Infinity);
    this.#grouping = options.grouping ?? new Grouping();
  }

  get isIdle(): boolean {
    return this.#underWay === 0 && this.#waiting.length === 0;
  }

  get #callers(): number {
    return this.#inputs + this.#waiting.length;
  }

  add(item: Item): void {
    this.#grouping.count(this.#callers);
    this.#waiting.push(item);
    this.#schedule();
  }

  /** Gives all items so long. Those that have had no turn by then fail. */
  async close(patienceMs: number): Promise<void> {
    if (this.isIdle) return;
    await atMost(patienceMs, [new Promise<void>((resolve) => (this.#onIdle = resolve))]);
    fail(this.#waiting.splice(0), new HsmError("ERR_ABORTED", "the session was closed"));
  }

  /** Waits for the end of this turn of the event loop, so that what arrives together goes together. */
  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(() => {
      this.#isScheduled = false;
      this.#send();
    });
  }

  /** With `isLate`, what waits has waited long enough. No more than `most` requests go out. */
  #send(isLate = false, most = Infinity): void {
    if (this.#underWay >= this.#options.window || this.#backlog.isWaiting(this.#turn)) return;
    this.#waiting = this.#waiting.filter(({ call }) => !call.isOver);
    const { requests, wanted, waitMs } = this.#plan();
    const allowed = Math.min(requests, this.#underWay + most);
    while (this.#waiting.length > 0 && this.#underWay < allowed) {
      if (!this.#backlog.hasRoom) {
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

  /** How many requests may be under way, how many inputs the next one wants, and how long it waits for them. */
  #plan(): { requests: number; wanted: number; waitMs: number } {
    const { window, batch, fewest = fewestInputs, gatherMs } = this.#options;
    const requests = Math.min(window, Math.max(2, Math.ceil(this.#callers / fewest)));
    const { callers: before, untilMs } = this.#expected;
    const all = Math.max(this.#callers, performance.now() < untilMs ? before : 0);
    const full = Math.ceil(all / batch);
    if (!this.#grouping.isTogether || full >= requests) {
      const wanted = Math.min(batch, Math.ceil(this.#callers / requests));
      return { requests, wanted, waitMs: gatherMs(this.#meanMs) };
    }
    const joinMs = Math.min(mostJoinMs, joinFactor * this.#meanMs);
    const waitMs = this.#underWay > 0 ? joinMs : untilMs - performance.now();
    return { requests, wanted: Math.floor(all / full), waitMs: Math.max(0, waitMs) };
  }

  readonly #turn = (): void => {
    this.#send(true, 1);
    this.#schedule();
  };

  /** Nodes refuse a request as a whole: an input that has no signature fails here, and alone. */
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
   * Who is next: whoever has waited longest and can still be served in time. With more callers than that, each would else
   * have its turn just when its time is over, and nobody a signature. When all are late, who came last has the best chance.
   */
  #first(wanted: number): number {
    const servedMs = Date.now() + timeFactor * this.#meanMs;
    const first = this.#waiting.findIndex(({ deadlineMs }) => deadlineMs > servedMs);
    return first < 0 ? Math.max(0, this.#waiting.length - wanted) : first;
  }

  /** How many go together from this one on, at most `wanted`. */
  #fitting(from: number, wanted: number): number {
    const next = this.#waiting.slice(from, from + wanted);
    let bytes = 0;
    const tooMuch = next.findIndex(({ data, salt }) => {
      bytes += data.length + (salt?.length ?? 0);
      return bytes > this.#options.batchBytes;
    });
    return tooMuch < 0 ? wanted : Math.max(1, tooMuch);
  }

  #endGathering(): void {
    clearTimeout(this.#gathering);
    this.#gathering = undefined;
  }

  async #run(items: readonly Item[]): Promise<void> {
    this.#underWay += 1;
    this.#inputs += items.length;
    const startedMs = performance.now();
    try {
      const signatures = await this.#backlog.during(items.length, this.#options.sign(items));
      await this.#options.release?.(items);
      for (const [index, item] of items.entries()) {
        const signature = signatures[index];
        if (signature === undefined) item.reject(new HsmError("ERR_INTERNAL", "signature missing"));
        else item.resolve(signature);
      }
    } catch (error) {
      fail(items, error);
    } finally {
      const endedMs = performance.now();
      this.#meanMs += (endedMs - startedMs - this.#meanMs) / Math.min(++this.#requests, remembered);
      const untilMs = endedMs + returnFactor * this.#options.gatherMs(this.#meanMs);
      this.#expected = { callers: this.#callers, untilMs };
      // Who waits for this request waits no longer.
      if (this.#grouping.isTogether) this.#endGathering();
      this.#grouping.learn(items.length, this.#callers);
      this.#underWay -= 1;
      this.#inputs -= items.length;
      this.#schedule();
    }
  }
}

function fail(items: readonly Item[], error: unknown): void {
  const failure = error instanceof Error ? error : new Error(String(error));
  for (const item of items) item.reject(failure);
}
