/** @module Runs test files with Mocha, one after another. The files share what they import, which takes seconds to load. */
import { readFileSync } from "node:fs";
import { inspect } from "node:util";
import Mocha from "mocha";
import { mochaHooks } from "../support/hooks.js";
import { countTests, noTests, type Totals } from "./totals.js";

export interface Job {
  readonly file: string;
  /** Part of the names of the tests to run. */
  readonly name?: string | undefined;
}

export interface Progress extends Totals {
  /** Since the worker's start, including the child processes that have ended. */
  readonly cpuSeconds: number;
  readonly isDone: boolean;
}

function report(totals: Totals, isDone: boolean): void {
  const stat = readFileSync("/proc/self/stat", "utf8");
  // utime, stime, cutime and cstime, in hundredths of a second.
  const times = stat
    .slice(stat.lastIndexOf(")") + 2)
    .split(" ")
    .slice(11, 15);
  const cpuSeconds = times.reduce((sum, ticks) => sum + Number(ticks), 0) / 100;
  process.send?.({ ...totals, cpuSeconds, isDone } satisfies Progress);
}

async function runFile({ file, name }: Job): Promise<Totals> {
  const mocha = new Mocha({ timeout: 60_000, forbidOnly: true, rootHooks: mochaHooks });
  if (name !== undefined) mocha.fgrep(name);
  await mocha.addFile(file).loadFilesAsync();
  if (mocha.suite.total() === 0) throw new Error("the file defines no test");
  if (name !== undefined) {
    let matches = 0;
    mocha.suite.eachTest((test) => (matches += Number(test.fullTitle().includes(name))));
    if (matches === 0) return noTests();
  }
  return await new Promise((resolve) => {
    const runner = mocha.run(() => {
      // From here on, a late error ends the worker, and so fails the run.
      runner.dispose();
      resolve(totals);
    });
    const totals = countTests(runner);
    for (const event of ["pass", "fail"]) runner.on(event, () => report(totals, false));
  });
}

process.on("message", (job: Job) => {
  void runFile(job)
    .catch((error: unknown) => ({ ...noTests(), failures: [inspect(error)] }))
    .then((totals) => report(totals, true));
});
// The handlers of "exit" end the clusters of an interrupted test.
for (const event of ["disconnect", "SIGINT", "SIGTERM", "SIGHUP"])
  process.on(event, () => process.exit(0));
