/**
 * @module Whether callers wait for each other and fill few requests, or go apart in several. Where client, NATS and nodes
 * share processors, each further request takes from the others; where they do not, or calls come one by one, waiting is
 * lost time. No client knows which it is, and it changes: so the other way is tried now and then, and the one stays in
 * which calls take less time.
 */

/** So many requests are looked at together. */
const spell = 12;
/** Spells between two trials, at most. Going together for a trial holds up more calls than going apart does. */
const longestPause = { together: 64, apart: 512 };
const pauseFactor = 8;
/** Of the logarithm of a ratio of times: one trial that met a hiccup does not outweigh those before it. */
const mostLead = 0.3;
/** In doubt callers go apart: none waits for another's request then. */
const leastLead = 0.05;

export class Grouping {
  readonly #now: () => number;
  #prefersTogether = false;
  #isTrial = false;
  /** By how much going together was faster, the last trial counting half. */
  #lead = 0;
  #pause = 1;
  #spellsToTrial = 1;
  /** What a call took in the spell before a trial. */
  #usualMs = 0;
  /** Of this spell: the time of all calls together is the sum of how many there were at each moment. */
  #spent = { ms: 0, calls: 0, requests: 0 };
  #sinceRequestMs = 0;
  #countedAtMs = 0;
  /** The request before left no call open. */
  #wasLast = true;

  constructor(now: () => number = () => performance.now()) {
    this.#now = now;
  }

  get isTogether(): boolean {
    return this.#prefersTogether !== this.#isTrial;
  }

  /** To be told before their number changes: so many calls were open since the last time. */
  count(callers: number): void {
    const now = this.#now();
    this.#sinceRequestMs += callers * (now - this.#countedAtMs);
    this.#countedAtMs = now;
  }

  /** A request has ended that had `served` of the `callers`. */
  learn(served: number, callers: number): void {
    this.count(callers);
    const sinceMs = this.#sinceRequestMs;
    this.#sinceRequestMs = 0;
    // For one alone the two ways are the same. The last of several counts: its time is in the request before.
    const isAlone = callers === 1 && this.#wasLast;
    this.#wasLast = callers === served;
    if (isAlone) return;
    const spent = this.#spent;
    spent.ms += sinceMs;
    spent.calls += served;
    if (++spent.requests < spell) return;
    this.#spent = { ms: 0, calls: 0, requests: 0 };
    const meanMs = spent.ms / spent.calls;
    if (this.#isTrial) this.#judge(meanMs);
    else {
      this.#usualMs = meanMs;
      this.#isTrial = --this.#spellsToTrial === 0;
    }
  }

  #judge(triedMs: number): void {
    const gain = Math.log(this.#usualMs / triedMs) || 0;
    const lead = Math.max(-mostLead, Math.min(mostLead, this.isTogether ? gain : -gain));
    this.#lead = (this.#lead + lead) / 2;
    this.#prefersTogether = this.#lead > leastLead;
    this.#isTrial = false;
    const longest = longestPause[this.#prefersTogether ? "together" : "apart"];
    // A trial that spoke for its way is soon repeated.
    this.#pause = gain > leastLead ? 1 : Math.min(longest, pauseFactor * this.#pause);
    this.#spellsToTrial = this.#pause;
  }
}
