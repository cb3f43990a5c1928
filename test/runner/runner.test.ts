/** @module What people and CI read of a run: the last line and the exit code, which must agree. */
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { run } from "../support/run.js";
import { usesPrograms } from "./files.js";

describe("the test runner", () => {
  let cwd: string;
  const { SLOW: _slow, THSM_SEED: _seed, ...env } = process.env;
  const write = (name: string, text: string) =>
    writeFile(join(cwd, "dist/test", `${name}.test.mjs`), `import fs from "node:fs";\n${text}`);
  async function start(program: string, ...words: string[]) {
    const file = fileURLToPath(new URL(program, import.meta.url));
    const user = { XDG_CACHE_HOME: `${cwd}/.user/cache`, XDG_STATE_HOME: `${cwd}/.user/state` };
    const options = { cwd, env: { ...env, ...user, TMPDIR: `${cwd}/.tmp`, THSM_PIN: "1234" } };
    const { code, text } = await run(process.execPath, [file, ...words], options);
    return { code, text, end: `${code}: ${text.trimEnd().split("\n").at(-1)}` };
  }

  beforeEach(async () => {
    cwd = await mkdtemp(join(tmpdir(), "thsm-runner-"));
    await mkdir(join(cwd, ".tmp"));
    await mkdir(join(cwd, "dist/test"), { recursive: true });
  });
  afterEach(() => rm(cwd, { recursive: true }));

  it("succeeds if all tests pass, and counts a test of a slower tier as skipped", async () => {
    const needs = new URL("../support/needs.js", import.meta.url).href;
    await write(
      "a",
      `import { gate, needs, slow } from "${needs}";
      it("one", () => {}); needs(gate).it("two", () => {}); needs(slow).it("three", () => {});`,
    );
    const { text, end } = await start("main.js", "--tier", "gate");
    expect(text).to.include("\nskipped 1: needs test:all\n");
    expect(end).to.equal("0: 2 passed, 0 failed, 1 skipped");
    expect((await start("main.js", "three")).end).to.equal("0: 1 passed, 0 failed, 0 skipped");
    expect((await start("main.js", "four")).end).to.equal("1: error: no test matches");
    expect((await start("main.js", "test/b.test.ts")).end).to.match(/^1: .*no test file/);
  });

  it("fails for every way in which a test file can go wrong, and still runs the other files", async () => {
    const faults = {
      assertion: `it("x", () => { throw new Error("no"); });`,
      hook: `describe("x", () => { before(() => { throw new Error("no"); }); it("x", () => {}); });`,
      loading: `throw new Error("no");`,
      empty: "",
      only: `it.only("x", () => {});`,
      exit: `it("x", () => process.exit(0));`,
      rejection: `it("x", (done) => { Promise.reject(new Error("no")); setTimeout(done); });`,
      timer: `it("x", (_done) => void setTimeout(() => { throw new Error("unheard"); }));`,
    };
    for (const [name, text] of Object.entries(faults)) await write(name, text);
    await write("z", `it("x", () => {});`);
    const { text, end } = await start("main.js");
    for (const name of Object.keys(faults)) expect(text).to.include(`FAILED: dist/test/${name}.`);
    expect(text).to.include("unheard");
    expect(end).to.equal("1: 2 passed, 8 failed, 0 skipped");
  });

  it("fails if the process fails after its last test", async () => {
    await write("a", `it("x", () => void process.on("exit", () => (process.exitCode = 7)));`);
    expect((await start("main.js")).end).to.equal("1: 1 passed, 1 failed, 0 skipped");
  });

  /** Each process logs in another way, and the test deletes the files before `end`. */
  const withProcesses = (end: string) => `
    import { spawn } from "node:child_process";
    import { once } from "node:events";
    import { keepLogsBelow } from "${new URL("../support/evidence.js", import.meta.url).href}";
    const sh = (script, stdio) => once(spawn("sh", ["-c", script], { stdio }), "close");
    it("x", async () => {
      fs.mkdirSync(".own");
      const keep = keepLogsBelow(".own");
      await sh("echo 'warning: piped' >&2; seq -f 'warning: try %g' 20 >&2; echo routine >&2", "pipe");
      await sh("echo 'last words' >&2; exit 3", "ignore");
      await sh("echo '[WRN] redirected' >&2", ["ignore", "ignore", fs.openSync(".file", "a")]);
      await sh("echo 'error: own file' >.own/a.log", "pipe");
      keep();
      for (const path of [".file", ".own"]) fs.rmSync(path, { recursive: true });
      ${end};
    });`;

  for (const [what, end] of [
    ["fails", `throw new Error("no")`],
    ["is killed", `process.kill(process.pid, "SIGKILL")`],
  ] as const) {
    it(`prints the last warnings, and keeps the logs, of a file that ${what}`, async () => {
      await write("a", withProcesses(end));
      const { text } = await start("main.js");
      for (const line of ["piped", "try 20", "last words", "code 3", "redirected", "own file"])
        expect(text).to.include(line);
      expect(text).not.to.match(/routine|try 19/);
      const [, logs = ""] = /^The logs are in (.*)$/m.exec(text) ?? [];
      expect(await readFile(join(logs, "1-sh.log"), "utf8")).to.include("routine");
    });
  }

  it("keeps no log of a file that passes", async () => {
    await write("a", withProcesses(""));
    expect((await start("main.js")).end).to.equal("0: 1 passed, 0 failed, 0 skipped");
    expect(await readdir(join(cwd, ".tmp"))).to.deep.equal([]);
  });

  it("stops writing logs before it deletes them", async () => {
    await write(
      "a",
      `import { writeLog } from "${new URL("../support/evidence.js", import.meta.url).href}";
      let count = 0;
      const log = () => setImmediate(log, writeLog(String(count++), "late"));
      it("x", (done) => void setTimeout(done, 100, void log()));`,
    );
    expect((await start("main.js")).end).to.equal("0: 1 passed, 0 failed, 0 skipped");
  });

  it("reruns a test file that has already passed only if an external tool or the test tier can change its result", async () => {
    const support = new URL("../support", import.meta.url).href;
    const kinds = {
      pure: "",
      program: `import { execSync } from "node:child_process"; before(() => void execSync("true"));`,
      skipped: `import { gate, needs } from "${support}/needs.js"; needs(gate).it("y", () => {});`,
      tier: `import { tier } from "${support}/slow.js";`,
    };
    for (const [name, text] of Object.entries(kinds))
      await write(name, `${text} it("x", () => fs.appendFileSync(".ran", "${name} "));`);
    // tiers.toml lists these two under `once`.
    await mkdir(join(cwd, "dist/test/pkcs11-bridge"));
    await writeFile(join(cwd, "package.json"), '{ "type": "module" }');
    for (const [name, text] of Object.entries({ guest: kinds.program, tools: kinds.skipped })) {
      await writeFile(
        join(cwd, `dist/test/pkcs11-bridge/${name}.test.js`),
        `import fs from "node:fs"; ${text} it("x", () => fs.appendFileSync(".ran", "${name} "));`,
      );
    }
    await start("main.js", "--tier", "quick", "--record", ".record");
    await rm(join(cwd, ".ran"));
    const { end } = await start("main.js", "--tier", "gate", "--after", ".record");
    expect(end).to.equal("0: 8 passed, 0 failed, 0 skipped");
    const ran = (await readFile(join(cwd, ".ran"), "utf8")).trim().split(" ");
    expect(ran).to.have.members(["program", "skipped", "tier", "tools"]);
  });

  it("hides the environment variables of the user's own cluster from the tests", async () => {
    await write("a", `it("x", () => { if (process.env.THSM_PIN) throw new Error("visible"); });`);
    expect((await start("main.js")).end).to.equal("0: 1 passed, 0 failed, 0 skipped");
  });

  it("shares no cache or state between files, or with the user", async () => {
    // More files than workers, so that some follow another in one process.
    for (let i = 0; i < 9; i++) {
      await write(
        `file${i}`,
        `for (const name of ["XDG_CACHE_HOME", "XDG_STATE_HOME"]) it(name, () => {
          fs.mkdirSync(process.env[name], { recursive: true });
          fs.mkdirSync(process.env[name] + "/thsm");
        });`,
      );
    }
    expect((await start("main.js")).end).to.equal("0: 18 passed, 0 failed, 0 skipped");
    expect(existsSync(join(cwd, ".user"))).to.equal(false);
  });

  it("resumes an interrupted run with the same seed, and refuses to resume if the sources have changed", async () => {
    const record = (name: string) => `fs.appendFileSync(".${name}", process.env.THSM_SEED + " ")`;
    await write("a", `it("x", () => ${record("a")});`);
    await write(
      "b",
      `it("x", (_done) => void setInterval(() => fs.existsSync(".state") && process.kill(process.ppid, "SIGINT"), 50));`,
    );
    const all = (...more: string[]) => start("main.js", "--state", ".state", ...more);
    expect((await all()).end).to.equal("130: 1 passed, 0 failed, 0 skipped");
    await write("b", `it("x", () => ${record("b")});`);
    await writeFile(join(cwd, "README.md"), "");
    expect((await all()).end).to.match(/^1: error: the sources have changed/);
    await rm(join(cwd, "README.md"));
    expect((await all()).end).to.equal("0: 2 passed, 0 failed, 0 skipped");
    expect(await readFile(join(cwd, ".a"), "utf8")).to.equal(
      await readFile(join(cwd, ".b"), "utf8"),
    );
    expect(existsSync(join(cwd, ".state"))).to.equal(false);
  });

  it("uses a new seed in each round of a soak test, and names the seed that fails", async () => {
    await write(
      "a",
      `it("x", () => fs.writeFileSync(".seed", process.env.THSM_SEED, { flag: "wx" }));`,
    );
    const { text, end } = await start("soak.js", "--minutes", "60", "test");
    const first = Number(await readFile(join(cwd, ".seed"), "utf8"));
    expect(text).to.include(`To repeat: SLOW=1 THSM_SEED=${first + 1} npm run test:only`);
    expect(end).to.equal("1: 1 passed, 1 failed, 0 skipped");
  });

  it("ends a soak test when its time is up", async () => {
    await write("a", `it("x", (_done) => {}).timeout(0);`);
    const { text, code } = await start("soak.js", "--minutes", "0.02", "test");
    expect(text).to.include("(stopped before its end)");
    expect(code).to.equal(0);
  });

  it("builds the bundled programs only if the selected tests can use them", () => {
    expect(usesPrograms(["dist/test/smoke.test.js"])).to.equal(true);
    expect(usesPrograms(["dist/test/node/rate-limits.test.js"])).to.equal(false);
  });
});
