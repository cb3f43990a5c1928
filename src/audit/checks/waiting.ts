/**
 * @module Holds messages that precede their request. The oldest are evicted first, so that references to
 * invented requests cannot fill memory.
 */
import type { SigningFailure, SigningResult } from "../../streams/wire/audit-events.js";
import type { SignRequest } from "../../streams/wire/requests.js";
import type { ShareMessage } from "../../streams/wire/shares.js";
import type { Read } from "./admit.js";

export type Waiting =
  | ({ readonly kind: "request" } & Read<SignRequest>)
  | ({ readonly kind: "share" } & Read<ShareMessage>)
  | ({ readonly kind: "closing" } & Read<SigningResult | SigningFailure>);

export class DeferredMessages {
  /** By the name of the awaited request, oldest first. */
  readonly #waiting = new Map<string, Waiting[]>();
  readonly #limit: number;
  #inputs = 0;

  /** `limit` is the total number of inputs that waiting messages may have. */
  constructor(limit: number) {
    this.#limit = limit;
  }

  add(name: string, waiting: Waiting): void {
    this.#waiting.getOrInsert(name, []).push(waiting);
    this.#inputs += inputsOf(waiting);
  }

  /** Whether this very message waits for the request. */
  has(name: string, hash: string): boolean {
    return this.#waiting.get(name)?.some(({ message }) => message.hash === hash) === true;
  }

  /** Removes and returns the messages that wait for a request. */
  take(name: string): Waiting[] {
    const taken = this.#waiting.get(name) ?? [];
    this.#waiting.delete(name);
    for (const one of taken) this.#inputs -= inputsOf(one);
    return taken;
  }

  /** Removes and returns the oldest request's messages if the limit is exceeded. */
  takeOverflow(): Waiting[] {
    const [oldest] = this.#waiting.keys();
    return oldest === undefined || this.#inputs <= this.#limit ? [] : this.take(oldest);
  }

  all(): Waiting[] {
    return [...this.#waiting.values()].flat();
  }
}

/** A message without inputs counts as 1, because it also takes memory. */
function inputsOf({ kind, body }: Waiting): number {
  if (kind === "request") return body.inputs.length;
  if (kind === "share") return body.shares?.length ?? 1;
  return body.type === "result" ? body.signatures.length : 1;
}
