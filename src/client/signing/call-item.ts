/** @module A call's input while it waits in a lane. It passes the outcome back to the call. */
import type { ThresholdKey } from "../../scheme/index.js";
import type { Item } from "./batcher.js";
import type { Call } from "./call.js";
import type { LaneInput } from "./lanes.js";
import type { Outage } from "./outage.js";

/** The operation that a call needs from the nodes. */
export interface Task {
  readonly input: LaneInput;
  readonly salt: Uint8Array | undefined;
  readonly preimage?: Uint8Array | undefined;
  /** Converts the nodes' result into the caller's, for example by unblinding it. */
  readonly finish?: (theirs: Uint8Array) => Uint8Array;
}

/** Uses methods instead of closures to save allocations, as `Call` does. */
export class CallItem implements Item {
  readonly call: Call;
  readonly data: Uint8Array;
  readonly salt: Uint8Array | undefined;
  readonly preimage: Uint8Array | undefined;
  readonly encoded: Uint8Array;
  readonly #finish: Task["finish"];
  readonly #outage: Outage;
  readonly #startMs: number;

  /** `startMs` comes from `Outage.begin`. @throws HsmError for an input that the key cannot sign */
  constructor(
    call: Call,
    key: ThresholdKey,
    { input, salt, preimage, finish }: Task,
    outage: Outage,
    startMs: number,
  ) {
    this.call = call;
    this.data = input.data;
    this.salt = salt;
    this.preimage = preimage;
    this.encoded = key.encode({ ...input, ...(salt === undefined ? {} : { salt }) });
    // A raw block may well be out of range. Report that at once, instead of after the wait in the lane.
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
    // Do not compute a plaintext that no caller will receive.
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
