/**
 * @module Counts the messages that get no answer: malformed, forged or late ones. The counts are reported by
 * error code at most once a minute, so that a flood is visible without being amplified.
 */
import type { HsmErrorCode } from "../../base/errors.js";
import type { Logger } from "../../base/log.js";
import { Counts } from "../../base/metrics/measures.js";

export class IgnoredMessages {
  /** Counts since the start, including those already reported. */
  readonly total: Counts<HsmErrorCode> = new Counts();
  readonly #counts = new Map<HsmErrorCode, number>();
  readonly #log: Logger;

  constructor(log: Logger) {
    this.#log = log;
  }

  count(code: HsmErrorCode, why: string): void {
    this.total.add(code);
    this.#counts.set(code, (this.#counts.get(code) ?? 0) + 1);
    this.#log.debug({ event: "message-ignored", code, why }, "message ignored");
  }

  /** Returns "CODE count" for each code since the last call, and resets those counts. */
  take(): string[] {
    const counts = [...this.#counts].map(([code, count]) => `${code} ${count}`);
    this.#counts.clear();
    return counts;
  }
}
