/**
 * @module Starts on a request as soon as the stream's leader republishes it. The consumer delivers it up to one and a
 * half round trips later, because it has its own leader, which may first replicate the delivery. Republished
 * requests can be lost, so checkpoints, retries and flow control still rely on the consumer.
 */
import type { NatsConnection } from "nats";
import type { Delivery } from "../../streams/consume.js";
import type { StoredMessage } from "../../streams/envelope.js";
import { republishedRequest } from "../../streams/republished.js";
import { allRequests, storedSubject } from "../../streams/subjects.js";

/** How far the node may run ahead of its consumer. */
export const maxAhead = 256;

export interface EarlyRequestsOptions {
  /** Requests up to this sequence number are left to the consumer. */
  readonly after: number;
  readonly handle: (delivery: Delivery) => void;
  readonly now: () => number;
}

export class EarlyRequests {
  readonly #options: EarlyRequestsOptions;
  /** By sequence number, until the consumer delivers the request. */
  readonly #started = new Map<number, { hash: string; isDone: Promise<boolean> }>();
  #delivered: number;

  constructor(options: EarlyRequestsOptions) {
    this.#options = options;
    this.#delivered = options.after;
  }

  listen(connection: NatsConnection, signal: AbortSignal): void {
    connection.subscribe(storedSubject(allRequests), {
      callback: (error, received) => {
        const message =
          error === null && !signal.aborted ? republishedRequest(received) : undefined;
        if (message !== undefined) this.start(message);
      },
    });
  }

  /** Ignores a request that has reached the node before, because any member can have one sent again. */
  start(message: StoredMessage): void {
    const { handle, now } = this.#options;
    const { seq, hash } = message;
    if (seq <= this.#delivered || seq > this.#delivered + maxAhead || this.#started.has(seq))
      return;
    // nats-server 2.9 appends no time, so one in the headers may be the sender's.
    const time = new Date(now()).toISOString();
    const isDone = new Promise<boolean>((resolve) =>
      handle({
        message: { ...message, time },
        ack: () => resolve(true),
        retry: () => resolve(false),
      }),
    );
    this.#started.set(seq, { hash, isDone });
  }

  /** Handles a request that was read from the stream. If it was started early, its answer is not published twice. */
  deliver(delivery: Delivery): void {
    const { handle } = this.#options;
    const { seq, hash } = delivery.message;
    const started = this.#started.get(seq);
    this.#delivered = Math.max(this.#delivered, seq);
    for (const one of this.#started.keys()) if (one <= seq) this.#started.delete(one);
    if (started?.hash === hash)
      void started.isDone.then((isDone) => (isDone ? delivery.ack() : handle(delivery)));
    else handle(delivery);
  }
}
