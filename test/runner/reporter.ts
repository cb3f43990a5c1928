/** @module For Mocha's own command line: its spec reporter, followed by our totals. */
import Mocha from "mocha";
import { seed } from "../support/random.js";
import { countTests, formatTotals } from "./totals.js";

export default class PlainTotals extends Mocha.reporters.Spec {
  constructor(runner: Mocha.Runner, options: Mocha.MochaOptions) {
    super(runner, options);
    const totals = countTests(runner);
    const print = (text: string): void => Mocha.reporters.Base.consoleLog("%s", text);
    // A run that is cut off prints no summary.
    runner.on("fail", () => print(`FAILED: ${totals.failures.at(-1)}`));
    runner.once("end", () => print(formatTotals([totals], seed)));
  }
}
