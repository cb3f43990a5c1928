/**
 * @module Decides whether callers wait for each other to fill few requests (together), or use several (apart).
 * If client, NATS and nodes share processors, extra requests slow the others. Otherwise, waiting wastes time.
 * The client cannot know which applies, so it periodically tries the other mode and keeps the faster one.
 */

/** The number of requests in one measurement period. */
const periodRequests = 12;
/**
 * The most periods between trials, by preferred mode. A trial of "together" delays more calls than one of
 * "apart".
 */
const longestPause = { together: 64, apart: 512 };
const pauseFactor = 8;
/** Caps a trial's log ratio of call times, so that one outlier does not outweigh the earlier trials. */
const maxLead = 0.3;
/** In doubt, prefer "apart", where no caller waits for another's request. */
const minLead = 0.05;

export class Grouping {
  readonly #now: () => number;
  #prefersTogether = false;
  #isTrial = false;
  /** The advantage of "together", as a moving average in which the last trial has half the weight. */
  #lead = 0;
  #pause = 1;
  #periodsToTrial = 1;
  /** The mean call time in the period before a trial. */
  #usualMs = 0;
  /** Totals of this period. `ms` is the number of open calls, integrated over time. */
  #spent = { ms: 0, calls: 0, requests: 0 };
  #sinceRequestMs = 0;
  #countedAtMs = 0;
  /** The previous request left no call open. */
  #wasLast = true;

  constructor(now: () => number = () => performance.now()) {
    this.#now = now;
  }

  get isTogether(): boolean {
    return this.#prefersTogether !== this.#isTrial;
  }

  /** Call this before the number of open calls changes, with the number until now. */
  count(callers: number): void {
    const now = this.#now();
    this.#sinceRequestMs += callers * (now - this.#countedAtMs);
    this.#countedAtMs = now;
  }

  /** Called when a request has ended that served `served` of the `callers`. */
  learn(served: number, callers: number): void {
    this.count(callers);
    const sinceMs = this.#sinceRequestMs;
    this.#sinceRequestMs = 0;
    // A lone caller is the same in both modes. The last of several counts, as its wait is in the previous
    // request.
    const isAlone = callers === 1 && this.#wasLast;
    this.#wasLast = callers === served;
    if (isAlone) return;
    const spent = this.#spent;
    spent.ms += sinceMs;
    spent.calls += served;
    if (++spent.requests < periodRequests) return;
    this.#spent = { ms: 0, calls: 0, requests: 0 };
    const meanMs = spent.ms / spent.calls;
    if (this.#isTrial) this.#judge(meanMs);
    else {
      this.#usualMs = meanMs;
      this.#isTrial = --this.#periodsToTrial === 0;
    }
  }

  #judge(triedMs: number): void {
    const gain = Math.log(this.#usualMs / triedMs) || 0;
    const lead = Math.max(-maxLead, Math.min(maxLead, this.isTogether ? gain : -gain));
    this.#lead = (this.#lead + lead) / 2;
    this.#prefersTogether = this.#lead > minLead;
    this.#isTrial = false;
    const longest = longestPause[this.#prefersTogether ? "together" : "apart"];
    // Repeat a successful trial soon.
    this.#pause = gain > minLead ? 1 : Math.min(longest, pauseFactor * this.#pause);
    this.#periodsToTrial = this.#pause;
  }
}
