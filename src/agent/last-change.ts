/** @module When the server last started or loaded a roster. `thsm status` ignores earlier reports that it was unreachable. */

/** A server that restarts sooner is in a crash loop, whose reports must count. */
const leastUptimeMs = 300_000;

export class LastChange {
  #server = { id: "", startMs: -Infinity };
  #roster = "";
  #changedMs = 0;

  /** Returns the time since the last change. `id` differs for each run of the server. */
  observe(id: string, roster: string, nowMs: number): number {
    if (id !== this.#server.id) {
      if (nowMs - this.#server.startMs >= leastUptimeMs) this.#changedMs = nowMs;
      this.#server = { id, startMs: nowMs };
    }
    if (roster !== this.#roster) [this.#roster, this.#changedMs] = [roster, nowMs];
    return Math.floor(nowMs - this.#changedMs);
  }
}
