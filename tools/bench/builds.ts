/** @module Finds or builds the checkouts that a benchmark compares, and the Node.js that runs them. */
import { execFile } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { mkdir, rename, rm } from "node:fs/promises";
import { basename, join, resolve } from "node:path";
import { promisify } from "node:util";
import { packageFolder } from "../../src/base/package.js";
import type { Build } from "../faults/build.js";
import { note } from "./command-line.js";

const run = promisify(execFile);

/** A checkout or a commit, on the Node.js of our packages. By default, this checkout. */
export async function buildOf(name: string = "."): Promise<Build> {
  return { folder: name === "." ? packageFolder : await checkoutOf(name), node: packagedNode() };
}

export async function nodeVersionOf({ node }: Build): Promise<string> {
  return (await run(node, ["-p", "process.versions.node"])).stdout.trim();
}

function packagedNode(): string {
  const pinned = readFileSync(join(packageFolder, "packaging/node.pin"), "utf8");
  const [, version = ""] = /^node_version=(.+)$/m.exec(pinned) ?? [];
  const node = join(packageFolder, ".tools/node", version, "node");
  if (existsSync(node)) return node;
  note(
    `using Node.js ${process.versions.node}: bin/install-node ${version} installs that of the packages`,
  );
  return process.execPath;
}

/** A built checkout as it is; a commit is built once, below .tools. */
export async function checkoutOf(other: string): Promise<string> {
  if (existsSync(join(other, "dist/src"))) return resolve(other);
  // A folder in .tools/released has only the programs, and is named after its commit.
  const name = existsSync(join(other, "dist/programs")) ? basename(other) : other;
  const { stdout } = await run("git", ["rev-parse", "--verify", `${name}^{commit}`], {
    cwd: packageFolder,
  });
  const commit = stdout.trim();
  const built = join(packageFolder, ".tools/compared", commit);
  if (existsSync(built)) return built;
  note(`building ${other}: some minutes`);
  const draft = `${built}.new`;
  await rm(draft, { recursive: true, force: true });
  await mkdir(draft, { recursive: true });
  const archive = join(draft, "source.tar");
  await run("git", ["archive", "--output", archive, commit], { cwd: packageFolder });
  await run("tar", ["xf", archive], { cwd: draft });
  const options = { cwd: draft, maxBuffer: 1 << 26 };
  await run("npm", ["ci", "--ignore-scripts", "--no-audit", "--no-fund"], options);
  await run("npm", ["run", "build"], options);
  await rename(draft, built);
  return built;
}
