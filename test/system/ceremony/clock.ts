/**
 * @module A clock that a test moves forward for the programs of one zone. Their timers keep the guide's values, so the
 * margins are hours, and a busy machine cannot make a ceremony late.
 */
import { writeFileSync } from "node:fs";

export class Clock {
  /** For the programs that follow this clock. */
  readonly env: NodeJS.ProcessEnv;
  readonly #file: string;
  #ahead = 0;

  /** `library`: the compiled clock.c. */
  constructor(library: string, file: string) {
    this.env = { LD_PRELOAD: library, THSM_TEST_CLOCK: file };
    this.#file = file;
    writeFileSync(file, Int32Array.of(0));
  }

  /** Unix seconds. */
  get now(): number {
    return Math.floor(Date.now() / 1000) + this.#ahead;
  }

  advanceTo(time: number): void {
    this.#ahead += Math.max(0, time - this.now);
    // In place, because the programs have mapped the file.
    writeFileSync(this.#file, Int32Array.of(this.#ahead), { flag: "r+" });
  }
}
