/** @module Finds the NATS server at a member's own site. A distant server adds a round trip to every signature. */
import { greetings } from "./greetings.js";

/** A shorter round trip is not worth a reconnect. */
export const distantMs = 4;
const greetMs = 2000;
/** One comparison can be wrong because a machine was busy. */
const comparisons = 2;
/** This many slow pings in a row show distance rather than load. */
const slowPings = 10;
const firstPauseMs = 30_000;
const maxPauseMs = 16 * 60_000;

/** A server with JetStream that greets in less than half the time of the current one. All are given as `host:port`. */
export async function nearerServer(
  current: string,
  all: readonly string[],
): Promise<string | undefined> {
  let candidates = all.filter((server) => server !== current);
  for (let done = 0; done < comparisons && candidates.length > 0; done++) {
    const startedMs = performance.now();
    const greeted: { server: string; ms: number }[] = [];
    const greet = async (server: string): Promise<void> => {
      const [{ absence, hasJetStream = true } = {}] = await greetings(
        [`nats://${server}`],
        greetMs,
      );
      if (absence === undefined && hasJetStream)
        greeted.push({ server, ms: performance.now() - startedMs });
    };
    for (const server of candidates) void greet(server);
    await greet(current);
    const currentMs = performance.now() - startedMs;
    candidates = greeted
      .filter(({ ms }) => 2 * ms + distantMs < currentMs)
      .map(({ server }) => server);
  }
  return candidates[0];
}

/**
 * Decides when to look for a nearer server. The pauses grow, because a server that greets may still be unable to
 * serve, and each move to it then delays signing.
 */
export class SearchSchedule {
  #slowPings = 0;
  #pauseMs = firstPauseMs;
  #notBeforeMs = 0;

  /** Whether the next pings decide about a search. */
  get isMeasuring(): boolean {
    return this.#slowPings > 0 && this.#slowPings < slowPings;
  }

  /** Records a ping's round trip, and returns whether to search now. */
  isDueAfter(pingMs: number): boolean {
    const now = performance.now();
    this.#slowPings = pingMs < distantMs ? 0 : this.#slowPings + 1;
    if (this.#slowPings < slowPings || now < this.#notBeforeMs) return false;
    const isAgain = this.#notBeforeMs > 0 && now < this.#notBeforeMs + maxPauseMs;
    this.#pauseMs = isAgain ? Math.min(maxPauseMs, 2 * this.#pauseMs) : firstPauseMs;
    this.pause();
    return true;
  }

  /** Call this after each reconnect, because the nearest server may just have failed. */
  pause(): void {
    this.#slowPings = 0;
    this.#notBeforeMs = performance.now() + this.#pauseMs;
  }
}
