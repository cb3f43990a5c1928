/** @module Counts the results of tests, and prints the plain line that any CI can read. */

export interface Totals {
  passed: number;
  /** Each with the test's title and the error. */
  readonly failures: string[];
  /** The reason for each skipped test. */
  readonly skipped: string[];
}

export function noTests(): Totals {
  return { passed: 0, failures: [], skipped: [] };
}

/** The result grows while the tests run. */
export function countTests(runner: Mocha.Runner): Totals {
  const totals = noTests();
  runner.on("pass", () => totals.passed++);
  runner.on("pending", (test) => {
    totals.skipped.push(/\[(needs .+?)\]/.exec(test.fullTitle())?.[1] ?? "no reason given");
  });
  runner.on("fail", (test, error: Error) => {
    totals.failures.push(`${test.fullTitle()}: ${error.stack ?? error.message}`);
  });
  return totals;
}

export function formatTotals(all: readonly Totals[], seed: number): string {
  const skipped = all.flatMap((one) => one.skipped);
  const passed = all.reduce((sum, one) => sum + one.passed, 0);
  const failed = all.flatMap((one) => one.failures).length;
  return [
    ...[...new Set(skipped)].map(
      (reason) => `skipped ${skipped.filter((one) => one === reason).length}: ${reason}`,
    ),
    `THSM_SEED=${seed} repeats the random choices of this run`,
    `${passed} passed, ${failed} failed, ${skipped.length} skipped`,
  ].join("\n");
}
