/**
 * @module What all sessions of a client have under way for one key: no more than the nodes sign in a second. More would
 * only wait there, look late, and be asked of further nodes, which are as busy. It waits here instead, where it costs
 * nothing when its time runs out, and sessions take turns.
 */

/** Far longer than the way to any node and back, so that distance limits nobody. */
const worthMs = 1000;

export class Backlog {
  readonly #least: number;
  readonly #now: () => number;
  /** Who waits, the next one first. Nobody does while there is room. */
  readonly #turns = new Set<() => void>();
  /** Requests that were signed lately, the oldest first, and their inputs together. */
  readonly #lately: { readonly atMs: number; readonly inputs: number }[] = [];
  #signed = 0;
  #underWay = 0;

  /** `least`: so many inputs may be under way, however slow the nodes are. */
  constructor(least: number, now: () => number = () => performance.now()) {
    this.#least = least;
    this.#now = now;
  }

  get hasRoom(): boolean {
    const sinceMs = this.#now() - worthMs;
    while ((this.#lately[0]?.atMs ?? sinceMs) < sinceMs) {
      this.#signed -= this.#lately.shift()?.inputs ?? 0;
    }
    return this.#underWay < Math.max(this.#least, this.#signed);
  }

  /** For who has found no room: `turn` is called once there is, and may begin one request. */
  wait(turn: () => void): void {
    this.#turns.add(turn);
  }

  isWaiting(turn: () => void): boolean {
    return this.#turns.has(turn);
  }

  /** Counts a request with so many inputs for as long as it takes. */
  async during<T>(inputs: number, request: Promise<T>): Promise<T> {
    this.#underWay += inputs;
    try {
      const result = await request;
      this.#lately.push({ atMs: this.#now(), inputs });
      this.#signed += inputs;
      return result;
    } finally {
      this.#underWay -= inputs;
      for (const turn of this.#turns) {
        if (!this.hasRoom) break;
        this.#turns.delete(turn);
        turn();
      }
    }
  }
}
