/** @module The drills of docs/drills.md, pasted into a shell one after the other, as their reader does it. */
import { spawn, type ChildProcess } from "node:child_process";
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { run } from "../support/run.js";
import { procedure } from "../support/steps.js";
import { nodeProgram, thsmProgram } from "../e2e/cluster.js";
import { until } from "../support/until.js";

const page = fileURLToPath(new URL("../../../docs/drills.md", import.meta.url));
const sections = readFileSync(page, "utf8")
  .split(/^## /m)
  .slice(1)
  .map((text) => ({
    title: text.slice(0, text.indexOf("\n")),
    script: [...text.matchAll(/^```sh\n(.*?)^```$/gms)].map(([, block]) => block).join(""),
  }));
// If the page's format changes, the drills must not silently go untested.
expect(sections.filter(({ script }) => script !== "")).to.have.length.at.least(9);

describe("the drills of the manual", function () {
  this.timeout(600_000);
  let dir: string;
  let shell: ChildProcess;
  let said = "";

  before(() => {
    dir = mkdtempSync(join(tmpdir(), "thsm-drill-"));
    mkdirSync(join(dir, "bin"));
    for (const [name, program] of Object.entries({ thsm: thsmProgram, "thsm-node": nodeProgram })) {
      const file = join(dir, "bin", name);
      writeFileSync(file, `#!/bin/sh\nexec '${process.execPath}' '${program}' "$@"\n`);
      chmodSync(file, 0o755);
    }
    const env = { ...process.env, PATH: `${join(dir, "bin")}:${process.env["PATH"]}` };
    shell = spawn("sh", ["-eu"], { cwd: dir, env, stdio: "pipe" });
    for (const stream of [shell.stdout, shell.stderr]) {
      stream?.on("data", (chunk: Buffer) => (said += chunk.toString("utf8")));
    }
  });
  after(async () => {
    shell.kill();
    await run(process.execPath, [thsmProgram, "dev", "down", "--dir", join(dir, "drill")]);
    rmSync(dir, { recursive: true, force: true, maxRetries: 5 });
  });

  const step = procedure();
  for (const [index, { title, script }] of sections.entries()) {
    step(`${title}: ends well`, async () => {
      const end = `end of section ${index}`;
      said = "";
      shell.stdin?.write(`${script}\necho "${end}"\n`);
      await until(title, () => said.includes(end) || shell.exitCode !== null, 300_000);
      expect(shell.exitCode, said).to.equal(null);
      if (script.includes("\nsame_key\n")) expect(said).to.match(/^SIGNING WORKS;/m);
    });
  }
});
