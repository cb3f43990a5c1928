/**
 * Rebuilds the parts of dist whose sources have changed. It compares contents and not times, so it is also correct after a
 * checkout that goes back. With --no-programs, it deletes outdated bundles and man pages instead of rebuilding them.
 */
import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import * as fs from "node:fs";

const recordFile = "dist/.sources.json";

function filesIn(...folders) {
  return folders
    .filter((folder) => fs.existsSync(folder))
    .flatMap((folder) => fs.readdirSync(folder, { recursive: true, withFileTypes: true }))
    .flatMap((entry) => (entry.isFile() ? `${entry.parentPath}/${entry.name}` : []))
    .toSorted();
}

function hashOf(files, read = fs.readFileSync) {
  const hash = createHash("sha256");
  for (const file of files) hash.update(`${file}\0`).update(read(file));
  return hash.digest("hex");
}

function remove(...paths) {
  for (const path of paths) fs.rmSync(path, { recursive: true, force: true });
}

function run(program, ...args) {
  const { status, error } = spawnSync(program, args, { stdio: "inherit" });
  if (error !== undefined) throw error;
  if (status !== 0) process.exit(status ?? 1);
}

function readRecords() {
  try {
    return JSON.parse(fs.readFileSync(recordFile, "utf8"));
  } catch {
    return {};
  }
}

const settings = hashOf([
  "package.json",
  "package-lock.json",
  "tsconfig.json",
  import.meta.filename,
]);
const isFirst = readRecords().settings !== settings;
if (isFirst) remove("dist");
fs.mkdirSync("dist", { recursive: true });
const records = { ...readRecords(), settings };

/**
 * Builds a part if its inputs have changed, or if something else has changed its outputs. That includes an interrupted
 * build. `build` learns whether the outputs are those of its last run.
 */
function part(name, inputs, outputs, build) {
  const times = () => hashOf(outputs(), (file) => String(fs.statSync(file).mtimeMs));
  const isIntact = records[name]?.outputs === times();
  if (isIntact && records[name].inputs === inputs) return;
  build(isIntact);
  records[name] = { inputs, outputs: times() };
  fs.writeFileSync(recordFile, JSON.stringify(records));
}

const sources = filesIn("src", "test", "tools", "docs/reference");
const hashOfSources = (pattern) => hashOf(sources.filter((file) => pattern.test(file)));

const emitted = /\.(js|d\.ts)(\.map)?$/;
const compiled = () =>
  filesIn("dist/src", "dist/test", "dist/tools").filter((file) => emitted.test(file));
const code = hashOfSources(/\.ts$/);
part("code", code, compiled, (isIntact) => {
  // tsc neither checks its earlier outputs nor deletes those of a deleted file.
  if (!isIntact) remove("dist/.tsbuildinfo");
  run("node_modules/.bin/tsc");
  const sourceOf = (file) => file.slice("dist/".length).replace(emitted, ".ts");
  remove(...compiled().filter((file) => !fs.existsSync(sourceOf(file))));
});

const libraries = () =>
  filesIn("dist/module", "dist/src/base/native").filter((file) =>
    /(module\/[^/]+\.so|(kernel|elliptic)\.node)$/.test(file),
  );
const { CC, CFLAGS, LDFLAGS, WERROR } = process.env;
const native = [hashOfSources(/(\.[ch]|\.map|Makefile)$/), CC, CFLAGS, LDFLAGS, WERROR].join();
part("native", native, libraries, () => {
  remove(...libraries(), "dist/module", "dist/test-module");
  run("npm", "run", "--silent", "build:native");
});

// bin/version rewrites VERSION for each commit.
const bundled = () =>
  filesIn("dist/programs", "dist/test-programs").filter((file) => !file.endsWith("/VERSION"));
const programs = `${code} ${native} ${hashOf(["bin/bundle.js"])}`;
const manual = hashOfSources(/^(src|tools\/manual)\/.*\.ts$|\/configuration\.md$/);
// The first bundling also copies libsodium, which the library needs.
if (process.argv.includes("--no-programs") && records.programs !== undefined) {
  if (records.programs.inputs !== programs) remove(...bundled(), "dist/node-inputs.json");
  if (records.manual?.inputs !== manual) remove("dist/share");
} else {
  part("programs", programs, bundled, () => {
    remove(...bundled());
    run(process.execPath, "bin/bundle.js");
  });
  const pages = () => filesIn("dist/share");
  part("manual", manual, pages, () => run(process.execPath, "dist/tools/manual/main.js"));
}
