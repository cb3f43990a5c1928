/** @module Runs a page of the manual as its reader does: the `sh` blocks of each section, in order, in one shell. */
import { spawn, type ChildProcess } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { nodeProgram, thsmProgram } from "../../support/dev-cluster.js";
import { run } from "../../support/run.js";
import { procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";

export interface Section {
  readonly title: string;
  readonly script: string;
}

export interface PastedPage {
  readonly sections: readonly Section[];
  /** Shell commands that stop whatever the page has started. They run in the page's first directory, also after a failure. */
  readonly cleanUp: string;
  readonly environment?: NodeJS.ProcessEnv;
  /** Checks what a section has printed. Its commands have all succeeded. */
  readonly check: (section: Section, output: string) => void;
}

/** `page` is relative to the repository. */
export function sectionsOf(page: string): Section[] {
  return readFileSync(new URL(`../../../../${page}`, import.meta.url), "utf8")
    .split(/^## /m)
    .slice(1)
    .map((text) => ({
      title: text.slice(0, text.indexOf("\n")),
      script: [...text.matchAll(/^```sh\n(.*?)^```$/gms)].map(([, block]) => block).join(""),
    }));
}

/** Declares one test for each section in the current suite. */
export function pasteSections({ sections, cleanUp, environment, check }: PastedPage): void {
  let dir: string;
  let env: NodeJS.ProcessEnv;
  let shell: ChildProcess;
  let output = "";

  before(() => {
    dir = mkdtempSync(join(tmpdir(), "thsm-page-"));
    mkdirSync(join(dir, "bin"));
    for (const [name, program] of Object.entries({ thsm: thsmProgram, "thsm-node": nodeProgram })) {
      const script = `#!/bin/sh\nexec '${process.execPath}' '${program}' "$@"\n`;
      writeFileSync(join(dir, "bin", name), script, { mode: 0o755 });
    }
    env = { ...process.env, ...environment, PATH: `${join(dir, "bin")}:${process.env["PATH"]}` };
    shell = spawn("sh", ["-eu"], { cwd: dir, env, stdio: "pipe" });
    for (const stream of [shell.stdout, shell.stderr]) {
      stream?.on("data", (chunk: Buffer) => (output += chunk.toString("utf8")));
    }
  });
  after(async () => {
    shell.kill();
    await run("sh", ["-c", cleanUp], { cwd: dir, env });
    rmSync(dir, { recursive: true, force: true, maxRetries: 5 });
  });

  const step = procedure();
  for (const [index, section] of sections.entries()) {
    step(`${section.title}: its commands succeed`, async () => {
      const end = `end of section ${index}`;
      output = "";
      shell.stdin?.write(`${section.script}\necho "${end}"\n`);
      await until(section.title, () => output.includes(end) || shell.exitCode !== null, 300_000);
      expect(shell.exitCode, output).to.equal(null);
      check(section, output);
    });
  }
}
