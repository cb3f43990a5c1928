/**
 * @module `npm run test:alone -- FILE…` runs every test of the given files in a process of its own, selected by its
 * name. It exits with 1 if a test needs another test.
 */
import { join } from "node:path";
import { packageFolder } from "../../src/base/package.js";
import { seed } from "../support/random.js";
import { run, succeed } from "../support/run.js";

const mocha = join(packageFolder, "node_modules/mocha/bin/mocha.js");
const files = process.argv.slice(2);
if (files.length === 0) {
  console.error("usage: npm run test:alone -- dist/test/node/custody.test.js …");
  process.exit(2);
}

// The seed chooses some cases, and their names with them.
process.env["THSM_SEED"] = String(seed);
const listing = ["--dry-run", "--reporter", "json", ...files];
const { stdout } = await succeed(process.execPath, [mocha, ...listing]);
const { tests } = JSON.parse(stdout.toString("utf8")) as {
  tests: { file: string; fullTitle: string }[];
};

let failures = 0;
for (const { file, fullTitle } of tests) {
  const name = `^${fullTitle.replaceAll(/[\\^$.*+?()[\]{}|/]/g, "\\$&")}$`;
  const selection = [mocha, "--fail-zero", "--grep", name, file];
  const { code, text } = await run(process.execPath, selection, { timeoutMs: 1_800_000 });
  console.log(`${code === 0 ? "ok    " : "FAILED"} ${fullTitle}`);
  if (code === 0) continue;
  failures++;
  console.log(text);
}
console.log(`${tests.length - failures} of ${tests.length} tests run alone`);
process.exitCode = failures === 0 ? 0 : 1;
