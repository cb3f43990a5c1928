/** @module What became of the calls of all sessions, and where their time went. */
import { HsmError, type HsmErrorCode } from "../../errors.js";
import { Counts, Histogram } from "../../metrics/measures.js";

export class CallMeasures {
  /** From a call to its signature or plaintext: waiting for its turn, the nodes, the record. */
  readonly whole: Histogram = new Histogram();
  /** From a request to k shares that fit, and the request on its stream. */
  readonly nodes: Histogram = new Histogram();
  /** Until the result outlasts this process. */
  readonly record: Histogram = new Histogram();
  readonly failures: Counts<HsmErrorCode> = new Counts();
  #underWay = 0;

  get underWay(): number {
    return this.#underWay;
  }

  began(): void {
    this.#underWay += 1;
  }

  succeeded(afterMs: number): void {
    this.#underWay -= 1;
    this.whole.observe(afterMs);
  }

  failed(error: unknown): void {
    this.#underWay -= 1;
    this.failures.add(error instanceof HsmError ? error.code : "ERR_INTERNAL");
  }
}
