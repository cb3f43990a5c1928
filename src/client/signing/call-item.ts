/** @module A call's input while it waits in a lane, and the way of its outcome back to the call. */
import type { ThresholdKey } from "../../scheme/index.js";
import type { Item } from "./batcher.js";
import type { Call } from "./call.js";
import type { Wish } from "./lanes.js";
import type { Outage } from "./outage.js";

/** What the nodes are to do for a call. */
export interface Task {
  readonly input: Wish;
  readonly salt: Uint8Array | undefined;
  /** Makes the caller's result of theirs, where that is not the same. */
  readonly finish?: (theirs: Uint8Array) => Uint8Array;
}

/** Methods, not closures, for the reason that `Call` gives. */
export class CallItem implements Item {
  readonly call: Call;
  readonly data: Uint8Array;
  readonly salt: Uint8Array | undefined;
  readonly encoded: Uint8Array;
  readonly #finish: Task["finish"];
  readonly #outage: Outage;
  readonly #startMs: number;

  /** `startMs` is the outage's. @throws HsmError for an input that the key cannot sign */
  constructor(
    call: Call,
    key: ThresholdKey,
    { input, salt, finish }: Task,
    outage: Outage,
    startMs: number,
  ) {
    this.call = call;
    this.data = input.data;
    this.salt = salt;
    this.encoded = key.encode({ ...input, ...(salt === undefined ? {} : { salt }) });
    // A caller's own block may well be out of range: he hears so without waiting for his turn.
    if (input.encoding === "raw") key.requireSignable(this.encoded);
    this.#finish = finish;
    this.#outage = outage;
    this.#startMs = startMs;
  }

  get deadlineMs(): number {
    return this.call.deadlineMs;
  }

  resolve(signature: Uint8Array): void {
    this.#outage.over();
    // No plaintext is made for nobody.
    if (this.call.isOver) return;
    try {
      this.call.succeed(this.#finish?.(signature) ?? signature);
    } catch (error) {
      this.call.fail(error);
    }
  }

  reject(error: Error): void {
    this.#outage.failed(this.#startMs, error);
    this.call.fail(error);
  }
}
