/** @module Measures the outcomes and durations of the calls of all sessions. */
import { HsmError, type HsmErrorCode } from "../../errors.js";
import { Counts, Histogram } from "../../metrics/measures.js";

export class CallMeasures {
  /** The whole call: queueing, signing by the nodes, and recording the result. */
  readonly whole: Histogram = new Histogram();
  /** From sending a request until it is stored and k valid shares have arrived. */
  readonly nodes: Histogram = new Histogram();
  /** The time to write the result to the outbox. */
  readonly record: Histogram = new Histogram();
  readonly failures: Counts<HsmErrorCode> = new Counts();
  #inFlight = 0;

  get inFlight(): number {
    return this.#inFlight;
  }

  began(): void {
    this.#inFlight += 1;
  }

  succeeded(afterMs: number): void {
    this.#inFlight -= 1;
    this.whole.observe(afterMs);
  }

  failed(error: unknown): void {
    this.#inFlight -= 1;
    this.failures.add(error instanceof HsmError ? error.code : "ERR_INTERNAL");
  }
}
