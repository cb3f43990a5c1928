/** @module The module and the addons, compiled for arm64 and run under qemu. This shows nothing about timing or memory ordering. */
import { cpSync, existsSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { packageFolder as cwd } from "../../../src/base/package.js";
import { findProgram } from "../../../src/base/process/find-program.js";
import { Bench, buildModule } from "../../pkcs11-bridge/harness.js";
import { installed, need, needs, slow } from "../../support/needs.js";
import { run, succeed } from "../../support/run.js";

const compiler = "aarch64-linux-gnu-gcc";
const libraries = ["-L", "/usr/aarch64-linux-gnu"];
const pin = readFileSync(join(cwd, "packaging/node.pin"), "utf8");
const node = join(cwd, ".tools/node-arm64", /^node_version=(.*)/m.exec(pin)![1]!, "node");
const scenarios = {
  "module-test": ["initialize", "local", "walk", "officer", "fork", "threads 20"],
  conformance: ["handles", "states", "buffers", "objects", "curves", "forks", "threads 8"],
};
const timeoutMs = 1_800_000;
const tools = [
  installed(compiler),
  installed("qemu-aarch64"),
  need(existsSync(node), "bin/setup --with-arm64"),
];

needs(slow, ...tools).describe("the C code on arm64", function () {
  this.timeout(timeoutMs);
  let build: Bench;
  let bench: Bench;

  before(async () => {
    build = new Bench();
    const options = {
      cwd,
      env: { ...process.env, CC: compiler, STD: "c2x", WERROR: "-Werror", BUILD: build.directory },
      timeoutMs,
    };
    const programs = [...Object.keys(scenarios), "refusal-paths"].map((name) => build.path(name));
    for (const folder of ["src/pkcs11-bridge/module", "src/base/addon"])
      await succeed("make", ["-s", "-C", folder], options);
    await succeed("make", ["-s", "-C", "test/pkcs11-bridge", ...programs], options);
    // This machine's pkcs11-tool generates the keys.
    await buildModule();
  });
  after(() => build.close());
  beforeEach(() => {
    bench = new Bench(60);
    bench.programTimeoutMs = timeoutMs;
  });
  afterEach(() => bench.close());

  async function expectSuccess(program: string, ...parameters: string[]): Promise<void> {
    const command = [...libraries, build.path(program), ...parameters];
    const { code, stderr } = await bench.run("qemu-aarch64", command);
    expect(code, stderr).to.equal(0);
  }

  for (const [program, all] of Object.entries(scenarios)) {
    for (const scenario of all) {
      it(`passes the test program ${program} ${scenario}`, async () => {
        if (!["initialize", "local"].includes(scenario)) await bench.startDaemon();
        for (const more of program === "conformance" ? [[], ["--usage-decrypt"]] : []) {
          const made = await bench.pkcs11Tool("--keypairgen", "--key-type", "rsa:2048", ...more);
          expect(made.code, made.stderr).to.equal(0);
        }
        await expectSuccess(program, build.path("libthsm-pkcs11.so"), ...scenario.split(" "));
      });
    }
  }

  it("passes the test of the PKCS#11 module's error paths", () => expectSuccess("refusal-paths"));

  it("passes the tests of the addons in Node.js for arm64", async () => {
    for (const name of ["dist/src", "dist/test", "package.json"])
      cpSync(join(cwd, name), bench.path(name), { recursive: true });
    for (const name of ["node_modules", "test"]) symlinkSync(join(cwd, name), bench.path(name));
    for (const name of ["kernel.node", "elliptic.node"])
      cpSync(build.path(name), bench.path(`dist/src/base/native/${name}`));
    // The kernel cannot start an arm64 program, so child processes need the emulator too.
    const launcher = bench.path("node");
    const script = `#!/bin/sh\nexec ${findProgram("qemu-aarch64")} ${libraries.join(" ")} "${node}" "$@"`;
    writeFileSync(launcher, script, { mode: 0o755 });
    const hooks = `import { stretchTimeouts } from "./dist/test/support/timeouts.js";
      process.execPath = ${JSON.stringify(launcher)};
      export const mochaHooks = { beforeAll() { stretchTimeouts(this.test.parent, 10); } };`;
    writeFileSync(bench.path("emulated.js"), hooks);
    const expectPassing = async (files: string[], more: object = {}): Promise<void> => {
      const { code, text } = await run(
        launcher,
        [
          ..."node_modules/.bin/mocha --fail-zero --timeout 60000 --require ./emulated.js".split(
            " ",
          ),
          ...files.map((name) => `dist/test/${name}.test.js`),
        ],
        {
          cwd: bench.directory,
          env: { ...process.env, SLOW: "", THSM_TEST_TIER: "gate", ...more },
          timeoutMs,
        },
      );
      expect(code, text).to.equal(0);
      expect(text).to.not.include("Cannot find any files");
    };
    await expectPassing(["base/native/native", "scheme/arithmetic"]);
    // A lock names its process's start time from /proc, where qemu reports that of the thread which reads the file.
    await expectPassing(["identity/process-lock"], { UV_THREADPOOL_SIZE: "1" });
  });
});
