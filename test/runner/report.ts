/** @module What the runner prints. A log that is cut short keeps its end, so the failures come last. */
import { sourceOf } from "./files.js";
import { formatTotals } from "./totals.js";
import type { FileResult } from "./worker.js";

const costliestShown = 15;
const failureLines = 6;

export function formatFile(result: FileResult): string {
  const { file, cpuSeconds, seconds, failures, isComplete } = result;
  const end = failures.length > 0 ? " FAILED" : isComplete ? "" : " (stopped before its end)";
  return `${cpuSeconds.toFixed(1).padStart(6)} s CPU ${seconds.toFixed(1).padStart(6)} s  ${sourceOf(file)}${end}`;
}

/** Also sets the exit code, which must agree with the last line. */
export function printSummary(results: readonly FileResult[], seed: number): void {
  const cpu = results.reduce((sum, one) => sum + one.cpuSeconds, 0);
  if (results.length > 1) {
    console.log(`\n${results.length} files took ${cpu.toFixed(0)} s of CPU time. The costliest:`);
    const costliest = results.toSorted((one, other) => other.cpuSeconds - one.cpuSeconds);
    for (const one of costliest.slice(0, costliestShown)) console.log(formatFile(one));
  }
  for (const { file, failures, evidence } of results) {
    for (const text of failures) {
      console.log(`FAILED: ${sourceOf(file)}: ${text.split("\n", failureLines).join("\n")}`);
      process.exitCode = 1;
    }
    if (evidence !== undefined) console.log(evidence);
  }
  console.log(formatTotals(results, seed));
}
