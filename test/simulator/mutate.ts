/**
 * @module Removes the safety checks of `mutations.ts` one at a time, and runs the simulator as the gate does.
 *
 *     node dist/test/simulator/mutate.js [TEXT]
 *
 * It tries the mutations whose name contains TEXT. It lists those that no invariant catches, and exits with 1 if there is one.
 */
import { batchesFor, checkFirstRuns, firstCatch } from "./mutation-trial.js";
import { mutations } from "./mutations.js";

const [text = ""] = process.argv.slice(2);
const names = Object.keys(mutations).filter((name) => name.includes(text));
if (names.length === 0) {
  print(`No mutation matches. These exist:\n  ${Object.keys(mutations).join("\n  ")}`);
  process.exit(2);
}

if (text === "") await checkFirstRuns();
const misses: string[] = [];
for (const name of names) {
  try {
    const found = await firstCatch(name, batchesFor(name));
    if (found === undefined) misses.push(name);
    print(`${found === undefined ? "MISSED" : "caught"}  ${name}`);
    if (found !== undefined) print(`        "${found.run}", ${found.invariant}: ${found.text}`);
  } catch (error) {
    misses.push(name);
    print(`BROKEN  ${name}\n        ${String(error)}`);
  }
}
print(`\nThe simulator caught ${names.length - misses.length} of ${names.length} mutations.`);
if (misses.length > 0) print(`Not caught:\n  ${misses.join("\n  ")}`);
process.exitCode = misses.length > 0 ? 1 : 0;

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}
