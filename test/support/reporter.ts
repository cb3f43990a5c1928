/**
 * @module Mocha's spec reporter, with the suites that took longest, the reasons for skipped tests and, last, the plain line that any CI can
 * count.
 */
import Mocha from "mocha";
import { seed } from "./random.js";

const shown = 20;
const leastMs = 5000;

class PlainTotals extends Mocha.reporters.Spec {
  /** Of each outermost suite: its tests and hooks, which know their time also when files run side by side. */
  readonly #milliseconds = new Map<string, number>();
  /** The number of skipped tests for each reason. */
  readonly #skipped = new Map<string, number>();

  constructor(runner: Mocha.Runner, options: Mocha.MochaOptions) {
    super(runner, options);
    const add = (one: Mocha.Runnable): void => {
      const [suite = "", title] = one.titlePath();
      // A root hook belongs to no suite.
      if (title === undefined) return;
      this.#milliseconds.set(suite, (this.#milliseconds.get(suite) ?? 0) + (one.duration ?? 0));
    };
    runner.on("test end", add);
    runner.on("hook end", add);
    runner.on("pending", (test) => {
      const reason = /\[(needs .+?)\]/.exec(test.fullTitle())?.[1] ?? "no reason given";
      this.#skipped.set(reason, (this.#skipped.get(reason) ?? 0) + 1);
    });
    // A run that is cut off prints no summary.
    runner.on("fail", (_test, error: Error) => {
      Mocha.reporters.Base.consoleLog("%s", `FAILED: ${error.stack ?? error.message}`);
    });
  }

  override epilogue(): void {
    super.epilogue();
    const print = Mocha.reporters.Base.consoleLog;
    const long = [...this.#milliseconds]
      .filter(([, ms]) => ms >= leastMs)
      .toSorted(([, one], [, other]) => other - one)
      .slice(0, shown);
    for (const [title, ms] of long) print(`  ${(ms / 1000).toFixed(0).padStart(4)} s  ${title}`);
    for (const [reason, count] of this.#skipped) print("%s", `skipped ${count}: ${reason}`);
    const { passes, failures, pending } = this.stats;
    print(`THSM_SEED=${seed} repeats the random choices of this run`);
    print(`${passes} passed, ${failures} failed, ${pending} skipped`);
  }
}

export { PlainTotals as default };
