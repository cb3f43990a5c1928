/** @module Mocha loads this before all tests. It fixes seeds and primes, isolates caches, shares compiled code, and reverses the order of tests on request. */
import { chmodSync, copyFileSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { config } from "chai";
import * as fc from "fast-check";
import { packageFolder } from "../../src/base/package.js";
import { tools } from "../../src/base/process/find-program.js";
import { endCommandHosts, keepCommandHosts } from "./commands.js";
import { seed } from "./random.js";
import { isSlow } from "./slow.js";
import { stretchTimeouts } from "./timeouts.js";
import { requireNoUnhandledRejection } from "./unhandled.js";
import { isolateUserDirectories } from "./user-directories.js";

// By default, a failure quotes only 40 characters of a command's output.
config.truncateThreshold = 1000;

// Child processes inherit the seed, so that one number repeats the whole run.
process.env["THSM_SEED"] = String(seed);
fc.configureGlobal({ seed: seed | 0 });

// With this variable, every Node.js process first parses all root certificates, which triples the time of its start.
// Only the tests that install packages need it.
const { NODE_EXTRA_CA_CERTS: certificates } = process.env;
if (certificates !== undefined) process.env["THSM_TEST_CA_CERTS"] = certificates;
delete process.env["NODE_EXTRA_CA_CERTS"];

// The README's first example leaves these in the shell. No test may reach the user's own cluster.
const ofCluster = /^(THSM_(DIR|PIN|(AUDITOR_|OPERATOR_)?CONFIG|PKCS11_(CONF|MODULE))|NATS_\w+)$/;
for (const name of Object.keys(process.env)) if (ofCluster.test(name)) delete process.env[name];

// Tests start programs by name. An ordinary user's PATH lacks the servers, and whatever bin/setup has unpacked.
const searched = [tools, ...(process.env["PATH"] ?? "").split(":"), "/usr/sbin"];
process.env["PATH"] = [...new Set(searched)].join(":");

const emptyUserDirectories = isolateUserDirectories();

const preloadName = "fixed-primes.mjs";
// A run that a test starts inherits the preload.
if (process.env["NODE_OPTIONS"]?.includes(preloadName) !== true) await addPreloads();

// Coverage is imprecise for code from the cache.
if (process.env["NODE_V8_COVERAGE"] === undefined)
  process.env["NODE_COMPILE_CACHE"] ??= createCompileCache();

export const mochaHooks: Mocha.RootHookObject = {
  beforeAll(this: Mocha.Context) {
    // `THSM_TEST_ORDER=reverse` exposes a test that relies on an earlier test.
    const root = this.test?.parent;
    if (process.env["THSM_TEST_ORDER"] === "reverse" && root !== undefined) reverse(root);
    // Several files can compute at once.
    if (root !== undefined) stretchTimeouts(root, isSlow ? 40 : 4);
    emptyUserDirectories();
    keepCommandHosts();
  },
  async afterAll() {
    await endCommandHosts();
    requireNoUnhandledRejection();
  },
};

function reverse(suite: Mocha.Suite): void {
  suite.tests.reverse();
  suite.suites.reverse();
  for (const inner of suite.suites) reverse(inner);
}

/** Saves up to a quarter of a program's start. Programs of other users cannot open it, and start without it. */
function createCompileCache(): string {
  const dir = mkdtempSync(join(tmpdir(), "thsm-compiled-"));
  process.on("exit", () => rmSync(dir, { recursive: true, force: true, maxRetries: 5 }));
  return dir;
}

/** Some tests run programs as other users, who may be unable to read the checkout. They can read a copy. */
async function addPreloads(): Promise<void> {
  const dir = mkdtempSync(join(tmpdir(), "thsm-primes-"));
  process.on("exit", () => rmSync(dir, { recursive: true, force: true, maxRetries: 5 }));
  chmodSync(dir, 0o755);
  mkdirSync(join(dir, "turns"));
  chmodSync(join(dir, "turns"), 0o1777);
  const copy = (file: string, name: string): void => {
    copyFileSync(join(packageFolder, file), join(dir, name));
    chmodSync(join(dir, name), 0o644);
  };
  const preload = (file: string, name: string): string => {
    copy(file, name);
    const { href } = pathToFileURL(join(dir, name));
    process.env["NODE_OPTIONS"] = `${process.env["NODE_OPTIONS"] ?? ""} --import=${href}`.trim();
    return href;
  };
  copy("test/vectors/safe-primes.json", "safe-primes.json");
  await import(preload("dist/test/support/fixed-primes.js", preloadName));
}
