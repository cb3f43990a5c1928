/** @module The clock of the deletion delay. It advances only while a revival could have reached this node, and erases nothing. */
import type { Erasure } from "./erasure-rule.js";
import type { ErasureState } from "./erasure-state.js";
import type { KeptShares } from "./kept-shares.js";
import type { KeyEntry } from "./key-directory.js";
import {
  countEveryMs,
  isCurrent,
  longestCountMs,
  readMonotonic,
  saveEveryMs,
  type WaitOptions,
} from "./waits.js";

interface DelayClockOptions extends WaitOptions {
  readonly state: ErasureState;
  readonly destroyDelaySeconds: number;
}

export class DelayClock {
  readonly #options: DelayClockOptions;
  readonly #kept: KeptShares;
  /** When the clock last counted, by the monotonic clock. */
  #countedAtMs: number;
  #savedMs: number;
  /** The value of `state.countedMs` before which no delay ends, as of this revision of the kept shares. */
  #next = { dueMs: 0, revision: 0 };

  constructor(options: DelayClockOptions, kept: KeptShares) {
    this.#options = options;
    this.#kept = kept;
    this.#countedAtMs = readMonotonic(options);
    this.#savedMs = options.state.countedMs;
  }

  /** The counted time that was last written to disk. */
  get savedMs(): number {
    return this.#savedMs;
  }

  isDue(entry: KeyEntry, erasure: Erasure): boolean {
    return this.#msLeft(entry, erasure) <= 0;
  }

  /** Starts the share's delay for the cause `id`, and writes its end to disk. */
  async start({ binding }: KeyEntry, id: string): Promise<void> {
    const { state, destroyDelaySeconds } = this.#options;
    const now = readMonotonic(this.#options);
    // Time that has not been counted yet lies before this delay.
    if (!this.#hasDelays) this.#countedAtMs = now;
    const uncountedMs = Math.min(now - this.#countedAtMs, longestCountMs);
    const ms = destroyDelaySeconds * 1000 + uncountedMs;
    await state.setDelay(binding.key, binding.proposal, { id, ms });
  }

  /** Counts the time since the last count, and returns the shares whose delay has ended. */
  async advance(): Promise<KeyEntry[]> {
    const { state } = this.#options;
    const now = readMonotonic(this.#options);
    const passedMs = now - this.#countedAtMs;
    if (passedMs < countEveryMs || !this.#hasDelays) return [];
    const counts = await isCurrent(this.#options);
    this.#countedAtMs = now;
    if (!counts) return [];
    state.countedMs += Math.min(passedMs, longestCountMs);
    if (state.countedMs - this.#savedMs >= saveEveryMs) {
      await state.saveCounted();
      this.#savedMs = state.countedMs;
    }
    return this.#findDue();
  }

  #findDue(): KeyEntry[] {
    const { countedMs } = this.#options.state;
    const { pending, revision } = this.#kept;
    if (revision === this.#next.revision && countedMs < this.#next.dueMs) return [];
    const due: KeyEntry[] = [];
    let dueMs = Infinity;
    for (const [entry, erasure] of pending) {
      const msLeft = this.#msLeft(entry, erasure);
      if (msLeft <= 0) due.push(entry);
      dueMs = Math.min(dueMs, countedMs + msLeft);
    }
    this.#next = { dueMs, revision };
    return due;
  }

  /** The rest of the share's delay. A delay that has not started has its whole length. */
  #msLeft({ life, hash }: KeyEntry, erasure: Erasure): number {
    if (erasure.when === "now") return 0;
    if (erasure.when !== "after-delay") return Infinity;
    const { state, destroyDelaySeconds } = this.#options;
    return state.msLeft(life.summary.keyId, hash, erasure.id) ?? 1000 * destroyDelaySeconds;
  }

  get #hasDelays(): boolean {
    return this.#kept.pending.values().some(({ when }) => when === "after-delay");
  }
}
