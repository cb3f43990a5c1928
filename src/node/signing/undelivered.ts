/**
 * @module Reads requests directly from the stream while the node's consumer is silent. A consumer has its own
 * leader, and an election can take ten seconds, during which the stream still accepts requests. The consumer
 * later delivers the same requests, and they get the same answers.
 */
import { setTimeout as delay } from "node:timers/promises";
import { describeError, HsmError } from "../../errors.js";
import type { Logger } from "../../log.js";
import type { Delivery } from "../../streams/consume.js";
import type { StreamReader } from "../../streams/read.js";
import { allRequests, streamNames } from "../../streams/subjects.js";

const pollMs = 100;
/** Far below the consumer's limit on unacknowledged messages. */
const maxOpen = 256;

export interface UndeliveredOptions {
  readonly reader: Pick<StreamReader, "nextEntry">;
  readonly log: Logger;
  /** Requests up to this sequence number are left to the consumer. */
  readonly after: number;
  readonly handle: (delivery: Delivery) => void;
  readonly signal: AbortSignal;
}

export class UndeliveredRequests {
  readonly #options: UndeliveredOptions;
  #next: number;
  #open = 0;
  #isSilent = false;
  #isReading = false;
  /** False under a server.conf of 0.1.0, which lets no node read this stream. */
  #mayRead = true;

  constructor(options: UndeliveredOptions) {
    this.#options = options;
    this.#next = options.after + 1;
  }

  /** The number of the newest request that has reached the node, or that was stored before its start. */
  get newest(): number {
    return this.#next - 1;
  }

  get mayRead(): boolean {
    return this.#mayRead;
  }

  /** Call this for each message that the consumer delivers. */
  delivered(seq: number): void {
    this.#next = Math.max(this.#next, seq + 1);
    this.#isSilent = false;
  }

  /** Call this with whether the consumer has stopped responding. */
  silent(isSilent: boolean): void {
    this.#isSilent = isSilent;
    if (isSilent && this.#mayRead && !this.#isReading) void this.#read();
  }

  async #read(): Promise<void> {
    const { signal, log } = this.#options;
    this.#isReading = true;
    while (this.#isSilent && this.#mayRead && !signal.aborted) {
      let hasProgressed = false;
      try {
        hasProgressed = this.#open < maxOpen && (await this.#take());
      } catch (error) {
        // If NATS is unreachable, the next poll retries.
        if (!(error instanceof HsmError) || error.code !== "ERR_BROKER_UNREACHABLE") {
          this.#mayRead = false;
          log.info(
            { event: "requests-come-by-the-consumer-alone", error: describeError(error) },
            "cannot read THSM_REQ directly; receiving requests only through the consumer",
          );
        }
      }
      if (!hasProgressed) await delay(pollMs, undefined, { ref: false });
    }
    this.#isReading = false;
  }

  /** Handles the next request. Returns false if there is none. */
  async #take(): Promise<boolean> {
    const { reader, handle } = this.#options;
    const entry = await reader.nextEntry(streamNames.requests, allRequests, this.#next);
    // The consumer may have delivered it meanwhile.
    if (entry === undefined || entry.seq < this.#next) return entry !== undefined;
    this.#next = entry.seq + 1;
    if (!("message" in entry)) return true;
    this.#open += 1;
    const done = (): void => void (this.#open -= 1);
    handle({ message: entry.message, ack: done, retry: done });
    return true;
  }
}
