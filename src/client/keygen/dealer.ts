/** @module The parent's side of a new key's dealing child: it searches for primes, and deals a key out of them. */
import type { PublicRecord, SchemeName } from "../../scheme/index.js";
import { DealingProcess } from "./dealing-process.js";

const rsa: SchemeName = { algorithm: "rsa", scheme: "shoup" };

export class Dealer extends DealingProcess {
  #primesFound = 0;
  #onReady: (() => void) | undefined;
  #onPrime: ((found: number) => void) | undefined;

  /** Begins at once with what takes long. `size`: of an RSA key, 1024 to 4096 bits; others have one size. */
  constructor(size: number, { algorithm, scheme }: SchemeName = rsa) {
    super();
    this.onMessage((message) => {
      if (message.op !== "part") return;
      this.#primesFound += 1;
      this.#onPrime?.(this.#primesFound);
      if (this.#primesFound === 2) this.#onReady?.();
    });
    this.tell({ op: "prepare", algorithm, scheme, size });
  }

  /** Whether a prime is still missing, and processors are busy with it. */
  get isSearching(): boolean {
    return this.isAlive && this.#primesFound < 2;
  }

  /** Calls back when both primes are there; never when it has ended before. */
  onReady(callback: () => void): void {
    this.#onReady = callback;
  }

  /**
   * The public record, once the primes are found.
   * @throws HsmError `ERR_INTERNAL`, `ERR_ABORTED`, `ERR_KEY_ABANDONED` when the child has ended
   */
  async deal(
    parties: number,
    threshold: number,
    signal: AbortSignal,
    onPrime: (found: number) => void,
  ): Promise<PublicRecord> {
    this.#onPrime = onPrime;
    if (this.#primesFound > 0) onPrime(this.#primesFound);
    return await this.ask({ op: "deal", parties, threshold }, signal, (message) =>
      message.op === "dealt" ? message.record : undefined,
    );
  }
}
