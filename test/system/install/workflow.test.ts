/** @module The workflows of GitHub Actions, and the checks that precede the build of a tag. */
import { cpSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { packageFolder } from "../../../src/base/package.js";
import { installed, needs } from "../../support/needs.js";
import { run, succeed } from "../../support/run.js";
import { findProgram } from "../../../src/base/process/find-program.js";

needs(installed("actionlint")).describe("the GitHub Actions workflows", () => {
  it("pass actionlint", async () => {
    const folder = join(packageFolder, ".github/workflows");
    const workflows = readdirSync(folder).map((name) => join(folder, name));
    const { code, text } = await run(findProgram("actionlint")!, workflows);
    expect(code, text).to.equal(0);
  });
});

needs(installed("git")).describe("the build of a tag", () => {
  let dir: string;
  before(() => void (dir = mkdtempSync(join(tmpdir(), "thsm-tag-"))));
  after(() => rmSync(dir, { recursive: true, force: true }));

  async function git(...words: string[]): Promise<void> {
    const settings = ["-c", "user.name=test", "-c", "user.email=test@example.org"];
    const env = { PATH: process.env["PATH"], HOME: dir };
    await succeed("git", [...settings, ...words], { cwd: dir, env });
  }

  /** `false` stands for conda, so a tag that passes the checks downloads nothing. */
  async function refusalOf(tag: string): Promise<string> {
    const { code, text } = await run(join(dir, ".github/build-tag"), [tag, "false"]);
    expect(code, text).to.equal(1);
    return text;
  }

  it("refuses a tag that does not match package.json, the changelog or the source tree", async () => {
    for (const file of [".github/build-tag", "bin/version", "bin/lib/common.sh"])
      cpSync(join(packageFolder, file), join(dir, file));
    writeFileSync(join(dir, "package.json"), '{ "version": "1.2.3" }');
    writeFileSync(join(dir, "CHANGELOG.md"), "## Unreleased\n");
    expect(await refusalOf("v1.2.3-dev")).to.include("vX.Y.Z");
    expect(await refusalOf("v1.2.4")).to.include("package.json has the version 1.2.3");
    expect(await refusalOf("v1.2.3")).to.include("no section 1.2.3");

    writeFileSync(join(dir, "CHANGELOG.md"), "## 1.2.3\n");
    await git("init");
    await git("add", ".");
    await git("commit", "-m", "Release");
    expect(await refusalOf("v1.2.3")).to.include("no tag v1.2.3");
    await git("tag", "-m", "Release", "v1.2.3");
    expect(await refusalOf("v1.2.3")).to.match(/this failed: false create|not run on Debian 12/);

    writeFileSync(join(dir, "CHANGELOG.md"), "## 1.2.3\n\nEdited.\n");
    expect(await refusalOf("v1.2.3")).to.include("-modified");
    await git("commit", "-am", "Edit");
    expect(await refusalOf("v1.2.3")).to.include("check out v1.2.3");
  });
});
