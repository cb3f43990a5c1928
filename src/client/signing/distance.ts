/**
 * @module Estimates how long a request spends between sites before it is stored. Load delays some requests, and
 * distance delays all, so the fastest ones count.
 */
import { isLoopback } from "../../identity/names.js";

const samples = 32;
const newestSamples = 4;
const distantMs = 15;
/** A longer time is due to an outage. */
const maxMs = 1000;

/** Where the nodes are, as far as it decides how calls are grouped. */
export type Placement = Pick<Distance, "isLocal" | "isLong">;

export class Distance {
  /** All NATS servers are on this host, so the nodes share its processors. */
  readonly isLocal: boolean;
  readonly #isPossible: boolean;
  readonly #recent: number[] = [];

  /** A single NATS server replicates nothing, so its delays are taken for load. */
  constructor(servers: readonly string[]) {
    this.isLocal = servers.every((server) => isLoopback(new URL(server).hostname));
    this.#isPossible = servers.length > 1;
  }

  /** Records how long NATS took to acknowledge a request. */
  learn(ms: number): void {
    if (this.#isPossible && ms <= maxMs && this.#recent.push(ms) > samples) this.#recent.shift();
  }

  /** The time that storing a request currently takes at least. */
  get ms(): number {
    return this.#recent.length === 0 ? 0 : Math.min(...this.#recent.slice(-newestSamples));
  }

  get isLong(): boolean {
    return this.#recent.length >= newestSamples && this.#recent.every((ms) => ms >= distantMs);
  }
}
