/**
 * @module Limits a client's inputs in flight for one key to what the nodes sign in a second. More would queue
 * on the nodes, appear late, and be sent to further nodes that are just as busy. The excess waits here, where a
 * timeout costs nothing, and sessions take turns.
 */

/** Far longer than any round trip, so that latency does not limit throughput. */
const windowMs = 1000;

export class Backlog {
  readonly #minimum: number;
  readonly #now: () => number;
  /** The waiters, in order. Empty while there is capacity. */
  readonly #turns = new Set<() => void>();
  /** Recently signed requests, oldest first. `#signed` is the sum of their inputs. */
  readonly #recent: { readonly atMs: number; readonly inputs: number }[] = [];
  #signed = 0;
  #inFlight = 0;

  /** `minimum` inputs may always be in flight, however slow the nodes are. */
  constructor(minimum: number, now: () => number = () => performance.now()) {
    this.#minimum = minimum;
    this.#now = now;
  }

  get hasCapacity(): boolean {
    const sinceMs = this.#now() - windowMs;
    while ((this.#recent[0]?.atMs ?? sinceMs) < sinceMs) {
      this.#signed -= this.#recent.shift()?.inputs ?? 0;
    }
    return this.#inFlight < Math.max(this.#minimum, this.#signed);
  }

  /** Calls `turn` once there is capacity. It may then start one request. */
  wait(turn: () => void): void {
    this.#turns.add(turn);
  }

  isWaiting(turn: () => void): boolean {
    return this.#turns.has(turn);
  }

  /** Counts the inputs as in flight until the request settles. */
  async during<T>(inputs: number, request: Promise<T>): Promise<T> {
    this.#inFlight += inputs;
    try {
      const result = await request;
      this.#recent.push({ atMs: this.#now(), inputs });
      this.#signed += inputs;
      return result;
    } finally {
      this.#inFlight -= inputs;
      for (const turn of this.#turns) {
        if (!this.hasCapacity) break;
        this.#turns.delete(turn);
        turn();
      }
    }
  }
}
