/** @module A logger for tests that look at what is logged. */
import { silentLogger, type Logger } from "../../src/base/log.js";

/** Keeps every line as text. */
export class Lines {
  readonly text: string[] = [];
  readonly log: Logger = { ...silentLogger, child: () => this.log };

  constructor() {
    for (const level of ["debug", "info", "warn", "error"] as const) {
      this.log[level] = (facts, event) => void this.text.push(`${event} ${JSON.stringify(facts)}`);
    }
  }
}
