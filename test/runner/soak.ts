/** @module `npm run soak`: the long loops and the fuzzers, with new seeds, until the time is over or a test fails. */
import { createHash, randomInt } from "node:crypto";
import { readFileSync } from "node:fs";
import { Command } from "commander";
import { sourceOf, testFilesAt } from "./files.js";
import { formatFile, printSummary } from "./report.js";
import { runFiles, untilInterrupted } from "./schedule.js";
import { runsAlone } from "./tiers.js";
import type { FileResult } from "./worker.js";

const command = new Command("npm run soak --")
  .description("Runs the long loops and the fuzzers from a fresh seed, or from THSM_SEED.")
  .argument("[paths...]", "test files or folders (default: all files that have a long loop)")
  .requiredOption("--minutes <number>", "how long to run", Number)
  .parse();
const { minutes } = command.opts<{ minutes: number }>();
// Node.js's timers overflow after 24 days.
if (!(minutes > 0 && minutes <= 20_000))
  command.error("error: --minutes takes a number above 0 and up to 20000");
for (const path of command.args)
  if (testFilesAt(path).length === 0) command.error(`error: there is no test file at ${path}`);

const simulator = "dist/test/simulator/soak.test.js";
/** The simulator's other files replay fixed seeds. */
const hasLongLoop = (file: string): boolean =>
  file.includes("/simulator/")
    ? file === simulator
    : !runsAlone(file) &&
      /^import .*\b(isSlow|numRuns|fast-check|Chance)\b/m.test(readFileSync(file, "utf8"));
const files =
  command.args.length > 0
    ? command.args.flatMap(testFilesAt)
    : testFilesAt("test").filter(hasLongLoop);

const failed = new AbortController();
const timeIsOver = AbortSignal.timeout(Math.ceil(minutes * 60_000));
const interrupted = untilInterrupted();
const signal = AbortSignal.any([failed.signal, timeIsOver, interrupted]);
const results: FileResult[] = [];
const firstSeed = Number(process.env["THSM_SEED"] ?? randomInt(2 ** 31));

for (let seed = firstSeed; !signal.aborted; seed++) {
  console.log(`A round of ${files.length} files starts with THSM_SEED=${seed}.`);
  // A short run reaches only some of the files, so the seed also chooses their order.
  const rankOf = (file: string): string =>
    file === simulator ? "" : createHash("sha256").update(`${seed} ${file}`).digest("hex");
  const order = files.toSorted((one, other) => rankOf(one).localeCompare(rankOf(other)));
  const seconds = String(Math.ceil(minutes * 30));
  const env = { ...process.env, SLOW: "1", THSM_SEED: String(seed), THSM_SOAK_SECONDS: seconds };
  const onResult = (result: FileResult): void => {
    results.push(result);
    console.log(formatFile(result));
    if (result.failures.length === 0) return;
    // The simulator names its own command.
    if (result.file !== simulator)
      console.log(
        `To repeat: SLOW=1 THSM_SEED=${seed} npm run test:only -- ${sourceOf(result.file)}`,
      );
    failed.abort();
  };
  await runFiles(order, { env, signal, onResult });
}
if (timeIsOver.aborted) console.log("The time is over.");
if (interrupted.aborted) process.exitCode = 130;
printSummary(results, firstSeed);
