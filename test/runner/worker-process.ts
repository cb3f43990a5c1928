/** @module Runs test files with Mocha, one after another. The files share what they import, which takes seconds to load. */
import { readFileSync } from "node:fs";
import { inspect } from "node:util";
import Mocha from "mocha";
import {
  collectEvidence,
  collectEvidenceIn,
  hasStartedProcesses,
  stopCollecting,
  watchProcesses,
} from "../support/evidence.js";
import { mochaHooks } from "../support/hooks.js";
import { countTests, noTests, type Totals } from "./totals.js";
import { lastWarnings } from "./warnings.js";

export interface Job {
  readonly file: string;
  /** An empty directory for the logs. */
  readonly logs: string;
  /** Part of the names of the tests to run. */
  readonly name?: string | undefined;
}

export interface Progress extends Totals {
  /** Since the worker's start, including the child processes that have ended. */
  readonly cpuSeconds: number;
  readonly startedPrograms: boolean;
  /** As of the first failure. Later ones, and the end of the cluster, add warnings of their own. */
  readonly warnings?: string | undefined;
  readonly isDone: boolean;
}

let warnings: string | undefined;
let faultsBefore = 0;

/** Every child process that ends adds page faults, even a synchronous or very short one. */
function usage(): { cpuSeconds: number; childFaults: number } {
  const stat = readFileSync("/proc/self/stat", "utf8");
  const fields = stat
    .slice(stat.lastIndexOf(")") + 2)
    .split(" ")
    .map(Number);
  // utime, stime, cutime and cstime, in hundredths of a second.
  const ticks = fields.slice(11, 15).reduce((sum, one) => sum + one);
  return { cpuSeconds: ticks / 100, childFaults: fields[8]! };
}

function report(totals: Totals, isDone: boolean): void {
  const { cpuSeconds, childFaults } = usage();
  const startedPrograms = childFaults > faultsBefore || hasStartedProcesses();
  process.send?.({ ...totals, cpuSeconds, startedPrograms, warnings, isDone } satisfies Progress);
}

async function runFile({ file, name, logs }: Job): Promise<Totals> {
  collectEvidenceIn(logs);
  [warnings, faultsBefore] = [undefined, usage().childFaults];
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
    runner.on("fail", () => {
      collectEvidence();
      warnings ??= lastWarnings(logs);
    });
    for (const event of ["pass", "fail"]) runner.on(event, () => report(totals, false));
  });
}

watchProcesses();
process.on("message", (job: Job) => {
  void runFile(job)
    .catch((error: unknown) => ({ ...noTests(), failures: [inspect(error)] }))
    .finally(stopCollecting)
    .then((totals) => report(totals, true));
});
process.prependListener("exit", collectEvidence);
// The handlers of "exit" end the clusters of an interrupted test.
for (const event of ["disconnect", "SIGINT", "SIGTERM", "SIGHUP"])
  process.on(event, () => process.exit(0));
