/**
 * @module Dealer processes that search for safe primes before a key is requested. A search lowers this host's
 * signing rate by a quarter, so it runs while the client is idle. Restarting it loses nothing, as it is
 * memoryless. The primes are a whole private key, so they are kept only long enough to serve a series of key
 * generations.
 */
import { Dealer } from "./dealer.js";

/** A search starts after this long without a signature. */
const defaultQuietMs = 3000;
/** A client that is never idle also needs keys, so after this long the search runs regardless. */
const defaultMaxDelayMs = 600_000;
/** How long unused primes are kept. */
const defaultKeepMs = 600_000;

interface Search {
  /** From this time on, signing no longer interrupts the search. */
  readonly overdueMs: number;
  /** Absent while the search waits for the client to become idle. */
  dealer?: Dealer | undefined;
}

export class PreparedDealers {
  readonly #quietMs: number;
  readonly #maxDelayMs: number;
  readonly #keepMs: number;
  /** By modulus size. */
  readonly #searches = new Map<number, Search>();
  #signedMs = -Infinity;
  #timer: NodeJS.Timeout | undefined;

  constructor(
    quietMs: number = defaultQuietMs,
    maxDelayMs: number = defaultMaxDelayMs,
    keepMs: number = defaultKeepMs,
  ) {
    this.#keepMs = keepMs;
    this.#quietMs = quietMs;
    this.#maxDelayMs = maxDelayMs;
  }

  /** `modulusBits` is 1024, 2048, 3072 or 4096. Does nothing if that size is already being prepared. */
  prepare(modulusBits: number): void {
    const known = this.#searches.get(modulusBits);
    if (known !== undefined && known.dealer?.isAlive !== false) return;
    this.#searches.set(modulusBits, { overdueMs: performance.now() + this.#maxDelayMs });
    this.#schedule();
  }

  /** Called when the client signs. Stops the searches that are not overdue, which restart later. */
  signing(): void {
    this.#signedMs = performance.now();
    for (const search of this.#searches.values()) {
      if (search.dealer?.isSearching !== true || this.#signedMs >= search.overdueMs) continue;
      search.dealer.end();
      search.dealer = undefined;
      this.#schedule();
    }
  }

  /** Returns a prepared dealer, or a new one. The caller must end it. */
  take(modulusBits: number): Dealer {
    const prepared = this.#searches.get(modulusBits)?.dealer;
    this.#searches.delete(modulusBits);
    return prepared?.isAlive === true ? prepared : new Dealer(modulusBits);
  }

  close(): void {
    clearTimeout(this.#timer);
    for (const { dealer } of this.#searches.values()) dealer?.end();
    this.#searches.clear();
  }

  #start(modulusBits: number): Dealer {
    const dealer = new Dealer(modulusBits);
    const giveUp = (): void => {
      if (this.#searches.get(modulusBits)?.dealer !== dealer) return;
      this.#searches.delete(modulusBits);
      dealer.end();
    };
    dealer.onReady(() => setTimeout(giveUp, this.#keepMs).unref());
    return dealer;
  }

  /** Starts the searches that are due, and sets a timer for the next one. */
  #schedule(): void {
    clearTimeout(this.#timer);
    const now = performance.now();
    let nextMs = Infinity;
    for (const [modulusBits, search] of this.#searches) {
      if (search.dealer !== undefined) continue;
      const startMs = Math.min(this.#signedMs + this.#quietMs, search.overdueMs);
      if (startMs <= now) search.dealer = this.#start(modulusBits);
      else nextMs = Math.min(nextMs, startMs);
    }
    if (nextMs === Infinity) return;
    this.#timer = setTimeout(() => this.#schedule(), nextMs - now).unref();
  }
}
