/**
 * @module Dealing processes that look for safe primes before anybody wants a key. They cost
 * whoever signs on the same machine a quarter of his signatures, so they search while nobody signs. Nothing is lost by
 * starting over: a search for primes has no memory. What they found is the next key, whole: it is kept for who makes
 * several keys in a row, and not until the next rollover.
 */
import { Dealer } from "./dealer.js";

/** How long nobody may have signed. */
const defaultQuietMs = 3000;
/** Who signs all day rolls keys too, and a program that makes one waits for it. */
const defaultPatienceMs = 600_000;
/** How long primes wait for a key. */
const defaultKeepMs = 600_000;

interface Wish {
  /** From then on it is searched, whoever signs. */
  readonly overdueMs: number;
  /** Absent while it waits for quiet. */
  dealer?: Dealer | undefined;
}

export class PreparedDealers {
  readonly #quietMs: number;
  readonly #patienceMs: number;
  readonly #keepMs: number;
  /** By modulus size. */
  readonly #wishes = new Map<number, Wish>();
  #signedMs = -Infinity;
  #timer: NodeJS.Timeout | undefined;

  constructor(
    quietMs: number = defaultQuietMs,
    patienceMs: number = defaultPatienceMs,
    keepMs: number = defaultKeepMs,
  ) {
    this.#keepMs = keepMs;
    this.#quietMs = quietMs;
    this.#patienceMs = patienceMs;
  }

  /** `modulusBits`: 1024, 2048, 3072 or 4096. Does nothing for one that is prepared already. */
  prepare(modulusBits: number): void {
    const known = this.#wishes.get(modulusBits);
    if (known !== undefined && known.dealer?.isAlive !== false) return;
    this.#wishes.set(modulusBits, { overdueMs: performance.now() + this.#patienceMs });
    this.#search();
  }

  /** Somebody signs now: searches end, to be taken up later. */
  signing(): void {
    this.#signedMs = performance.now();
    for (const wish of this.#wishes.values()) {
      if (wish.dealer?.isSearching !== true || this.#signedMs >= wish.overdueMs) continue;
      wish.dealer.end();
      wish.dealer = undefined;
      this.#search();
    }
  }

  /** A dealer for a key that is wanted now. The caller ends it. */
  take(modulusBits: number): Dealer {
    const prepared = this.#wishes.get(modulusBits)?.dealer;
    this.#wishes.delete(modulusBits);
    return prepared?.isAlive === true ? prepared : new Dealer(modulusBits);
  }

  close(): void {
    clearTimeout(this.#timer);
    for (const { dealer } of this.#wishes.values()) dealer?.end();
    this.#wishes.clear();
  }

  #start(modulusBits: number): Dealer {
    const dealer = new Dealer(modulusBits);
    const giveUp = (): void => {
      if (this.#wishes.get(modulusBits)?.dealer !== dealer) return;
      this.#wishes.delete(modulusBits);
      dealer.end();
    };
    dealer.onReady(() => setTimeout(giveUp, this.#keepMs).unref());
    return dealer;
  }

  /** Starts what may start, and looks again when the next may. */
  #search(): void {
    clearTimeout(this.#timer);
    const now = performance.now();
    let nextMs = Infinity;
    for (const [modulusBits, wish] of this.#wishes) {
      if (wish.dealer !== undefined) continue;
      const startMs = Math.min(this.#signedMs + this.#quietMs, wish.overdueMs);
      if (startMs <= now) wish.dealer = this.#start(modulusBits);
      else nextMs = Math.min(nextMs, startMs);
    }
    if (nextMs === Infinity) return;
    this.#timer = setTimeout(() => this.#search(), nextMs - now).unref();
  }
}
