/** @module The command behind `npm test`, `test:only`, `test:all` and the gate. */
import { spawnSync } from "node:child_process";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { Command, Option } from "commander";
import { seed } from "../support/random.js";
import { isSlow, tiers, type Tier } from "../support/slow.js";
import { readsTier, testFilesAt, usesPrograms } from "./files.js";
import { formatFile, printSummary } from "./report.js";
import { hashOfSources, readRun, saveRun, type SavedRun } from "./saved-run.js";
import { runFiles, untilInterrupted } from "./schedule.js";
import { filesOfTier, isSystemTest, runsAlone, runsOnce } from "./tiers.js";
import type { FileResult } from "./worker.js";

const command = new Command("npm run test:only --")
  .description("Runs tests. test/README.md explains the tiers.")
  .argument("[selection...]", "test files or folders, and optionally a part of the tests' names")
  .addOption(new Option("--tier <tier>", "which tests to run").choices(tiers).default("all"))
  .option("--setup", "first install and build what the selected tests need")
  .option("--state <file>", "record the files that pass, and resume an unfinished run")
  .option("--keep", "resume even if the sources have changed")
  .addOption(new Option("--record <file>", "write the results to a file").env("THSM_TEST_RECORD"))
  .option("--after <file>", "count recorded results that neither the tier nor a tool can change")
  .parse();
// A run that a test starts must not replace the record.
delete process.env["THSM_TEST_RECORD"];
const options = command.opts<{
  tier: Tier;
  setup?: true;
  state?: string;
  keep?: true;
  record?: string;
  after?: string;
}>();

/** Some suites have a slash in their names. */
const isPath = (word: string): boolean =>
  /^(\.*\/|(dist\/)?test(\/|$))|\.test\.m?[jt]s$/.test(word);
const paths = command.args.filter(isPath);
const [name, ...moreNames] = command.args.filter((word) => !isPath(word));
if (moreNames.length > 0) command.error("error: put a name of several words in quotes");
for (const path of paths)
  if (testFilesAt(path).length === 0) command.error(`error: there is no test file at ${path}`);
if (options.setup && command.args.length === 0) command.help({ error: true });

const found = [...new Set((paths.length > 0 ? paths : ["test"]).flatMap(testFilesAt))];
const files = filesOfTier(found, options.tier, isSlow);

if (options.setup && usesPrograms(files)) {
  const tools = paths.length > 0 && files.some(isSystemTest) ? "--with-system" : "--with-tests";
  if (spawnSync("bin/setup", [tools], { stdio: "inherit" }).status !== 0) process.exit(1);
}

function resume(file: string): SavedRun {
  const variables = Object.entries(process.env).filter(([one]) => one.startsWith("THSM_"));
  const settings = JSON.stringify([
    options.tier,
    isSlow,
    name,
    variables,
    process.geteuid?.(),
    process.version,
  ]);
  const fresh = { sources: hashOfSources(), settings, seed, results: [] };
  const saved = readRun(file);
  if (saved?.settings !== settings) return fresh;
  if (saved.sources !== fresh.sources && !options.keep) {
    command.error(
      `error: the sources have changed since the unfinished run. Delete ${file} to start again, or add --keep to leave out the ${saved.results.length} files that have passed`,
    );
  }
  console.log(
    `Resuming: ${saved.results.length} files have passed. Delete ${file} to start again.`,
  );
  return saved;
}

const hasPassed = (one: FileResult): boolean => one.isComplete && one.failures.length === 0;

function finalResultsIn(record: string): FileResult[] {
  const all = JSON.parse(readFileSync(record, "utf8")) as FileResult[];
  const final = all.filter(
    (one) =>
      hasPassed(one) &&
      one.skipped.length === 0 &&
      (runsOnce(one.file) || (!one.startedPrograms && !readsTier(one.file))),
  );
  console.log(
    `${final.length} of ${all.length} files have passed without an optional tool, and do not run again.`,
  );
  return final;
}

const { state, record, after } = options;
const run = state === undefined ? undefined : resume(state);
const earlier = after === undefined ? (run?.results ?? []) : finalResultsIn(after);
const results = earlier.filter(({ file }) => files.includes(file));
const left = files.filter((file) => !results.some((one) => one.file === file));
const hasTests = (one: FileResult): boolean =>
  one.passed + one.failures.length + one.skipped.length > 0;

const signal = untilInterrupted();
const env = { ...process.env, THSM_SEED: String(run?.seed ?? seed), THSM_TEST_TIER: options.tier };
function onResult(result: FileResult): void {
  results.push(result);
  if (hasTests(result)) console.log(`[${results.length}/${files.length}] ${formatFile(result)}`);
  // A run that is cut off prints no summary.
  if (result.evidence !== undefined && results.length < files.length) console.log(result.evidence);
  if (run === undefined) return;
  // A file can also fail after it has passed.
  run.results = run.results
    .filter(({ file }) => file !== result.file)
    .concat(hasPassed(result) ? result : []);
  saveRun(state!, run);
}

const alone =
  name === undefined && (options.tier === "all" || isSlow) ? left.filter(runsAlone) : [];
for (const batch of [left.filter((one) => !alone.includes(one)), ...alone.map((one) => [one])])
  await runFiles(batch, { env, name, signal, onResult });

if (record !== undefined) writeFileSync(record, JSON.stringify(results));
if (signal.aborted) {
  console.log(`\nInterrupted.${run === undefined ? "" : " The same command resumes this run."}`);
  process.exitCode = 130;
} else if (!results.some(hasTests)) command.error("error: no test matches");
// A selection of files leaves the run unfinished.
else if (state !== undefined && paths.length === 0 && results.every(hasPassed)) rmSync(state);
if (found.length > files.length)
  console.log(`\n${found.length - files.length} further files belong to a higher tier.`);
printSummary(results.filter(hasTests), run?.seed ?? seed);
