/** @module What a process of ours shows of its memory: nothing to a debugger that a signal opens, no core dump. */
import { expect } from "chai";
import { spawn, spawnSync, type ChildProcess } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { eventually } from "../../support/eventually.js";
import { need, skipWithout } from "../../support/needs.js";

const conceal = JSON.stringify(new URL("../../../src/base/process/conceal.js", import.meta.url));
const begin = `import { concealProcess } from ${conceal}; concealProcess();`;

describe("the protection of a process that holds secrets", () => {
  it("keeps Node.js from opening its debugger on SIGUSR1", async () => {
    const children: ChildProcess[] = [];
    /** Starts a process and signals it. Returns what it has written to standard error so far. */
    const signalled = async (script: string): Promise<() => string> => {
      const code = `${script} setInterval(() => {}, 1000); process.stdout.write("ready");`;
      const child = spawn(process.execPath, ["--input-type=module", "-e", code]);
      children.push(child);
      let [out, error] = ["", ""];
      child.stdout.on("data", (text) => (out += String(text)));
      child.stderr.on("data", (text) => (error += String(text)));
      await eventually("its start", () => out === "ready");
      child.kill("SIGUSR1");
      return () => error;
    };
    try {
      const concealed = await signalled(begin);
      // The concealed process has had its signal for as long as this one needs to start and to react.
      const plain = await signalled("");
      await eventually("the debugger", () => plain() !== "");
      expect(plain()).to.match(/debugger|inspector/i);
      expect(concealed()).to.equal("");
      for (const child of children) expect(child.exitCode).to.equal(null);
    } finally {
      for (const child of children) child.kill("SIGKILL");
    }
  });

  it("prevents a core dump", function () {
    const cwd = mkdtempSync(join(tmpdir(), "thsm-core-"));
    const abort = (script: string): string => {
      const program = `ulimit -c unlimited && "$0" --input-type=module -e "$1"; true`;
      const code = `${script} process.kill(process.pid, "SIGABRT"); setInterval(() => {}, 1000);`;
      return spawnSync("bash", ["-c", program, process.execPath, code], { cwd }).stderr.toString();
    };
    try {
      skipWithout(this, need(abort("").includes("core dumped"), "core dumps"));
      expect(abort(begin))
        .to.match(/Aborted/)
        .and.not.include("core dumped");
    } finally {
      rmSync(cwd, { recursive: true });
    }
  });

  for (const name of ["thsm", "thsm-node", "thsm-pkcs11d", "dealer-child"]) {
    it(`is active in ${name} from the program's start`, () => {
      const program = fileURLToPath(new URL(`../../../programs/${name}.js`, import.meta.url));
      const hook = `process.on("exit", () => process.stdout.write("handlers: " + process.listenerCount("SIGUSR1")));`;
      const preload = `data:text/javascript,${encodeURIComponent(hook)}`;
      const { stdout } = spawnSync(process.execPath, ["--import", preload, program, "--help"], {
        encoding: "utf8",
        timeout: 20_000,
      });
      expect(stdout).to.match(/handlers: 1$/);
    });
  }
});
