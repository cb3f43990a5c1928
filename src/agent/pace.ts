/** @module How often the agent's tasks run: every second after a change or a failure, twice after new entries, and rarely while nothing happens. */

export const tickMs = 1000;
/** Longer than a task waits before it acts on what it has found. */
const hurriedTicks = 8;
/** The first pass may have asked a replica that lags. */
const entryTicks = 2;
/** Finds the changes that show no sign. */
const restingTicks = 15;

export class Pace {
  /** The number of ticks at which the tasks were due. */
  turn = 0;
  /** Whether each waits only for a tick. */
  readonly #waiting = new Map<() => void, boolean>();
  #signs = "";
  #entries = "";
  #ticks = 0;
  #hurriedUntil = hurriedTicks;

  get isHurried(): boolean {
    return this.#ticks < this.#hurriedUntil;
  }

  /** Makes the tasks run at the next ticks. Call it after a change, and for as long as a step is due. */
  hurry(): void {
    this.#hurriedUntil = this.#ticks + hurriedTicks;
  }

  /** Makes the tasks run at the next `ticks` ticks. */
  again(ticks: number = 1): void {
    this.#hurriedUntil = Math.max(this.#hurriedUntil, this.#ticks + ticks);
  }

  /**
   * Call this every second. The tasks hurry if `signs` differs from that of the previous call. If only `entries` does, they
   * run only twice, because one pass reads all that a stream has stored.
   */
  tick(signs: string, entries: string = ""): void {
    if (signs !== this.#signs) this.hurry();
    if (entries !== this.#entries) this.again(entryTicks);
    [this.#signs, this.#entries] = [signs, entries];
    const isTurn = ++this.#ticks <= this.#hurriedUntil || this.#ticks % restingTicks === 0;
    if (isTurn) this.turn++;
    for (const [wake, isUrgent] of this.#waiting) if (isTurn || isUrgent) wake();
  }

  /** Resolves at the next turn, or at the next tick if `isUrgent`, or when `signal` fires. */
  next(signal: AbortSignal, isUrgent: boolean = false): Promise<void> {
    return new Promise((resolve) => {
      if (signal.aborted) return resolve();
      const wake = (): void => {
        this.#waiting.delete(wake);
        signal.removeEventListener("abort", wake);
        resolve();
      };
      this.#waiting.set(wake, isUrgent);
      signal.addEventListener("abort", wake);
    });
  }

  /** Runs `work` now and at each turn, until `signal` fires. It resolves with false if it has failed, and never rejects. */
  async repeat(work: () => Promise<boolean>, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const { turn } = this;
      const hasFailed = !(await work());
      // Slow work may have missed the turns that followed a new entry.
      await this.next(signal, hasFailed || this.turn !== turn);
    }
  }
}
