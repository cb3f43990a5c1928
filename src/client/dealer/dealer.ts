/** @module Controls the dealer process that generates and deals a new key. */
import type { PublicRecord, SchemeName } from "../../scheme/index.js";
import { DealingProcess } from "./dealing-process.js";

const rsa: SchemeName = { algorithm: "rsa", scheme: "shoup" };

export class Dealer extends DealingProcess {
  #primesFound = 0;
  #onReady: (() => void) | undefined;
  #onPrime: ((found: number) => void) | undefined;

  /** Starts generating at once. `size` is the RSA modulus size, 1024 to 4096 bits. Other algorithms ignore it. */
  constructor(size: number, { algorithm, scheme }: SchemeName = rsa) {
    super();
    this.onMessage((message) => {
      if (message.id !== "prime-found") return;
      this.#primesFound += 1;
      this.#onPrime?.(this.#primesFound);
      if (this.#primesFound === 2) this.#onReady?.();
    });
    this.send("prepare", [{ algorithm, scheme }, size]);
  }

  /** Whether the prime search is still running. */
  get isSearching(): boolean {
    return this.isAlive && this.#primesFound < 2;
  }

  /** Sets the callback for when both primes are found. It is not called if the process exits first. */
  onReady(callback: () => void): void {
    this.#onReady = callback;
  }

  /** `onPrime` receives the number of primes that have been found. */
  override deal(
    parties: number,
    threshold: number,
    signal: AbortSignal,
    onPrime?: (found: number) => void,
  ): Promise<PublicRecord> {
    this.#onPrime = onPrime;
    if (this.#primesFound > 0) onPrime?.(this.#primesFound);
    return super.deal(parties, threshold, signal);
  }
}
