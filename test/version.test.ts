/** @module A build states which source it comes from, in a form that earlier releases and dpkg accept. */
import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { packageFolder } from "../src/base/package.js";
import { installed, needs } from "./support/needs.js";
import { run, succeed } from "./support/run.js";

/** Members of all releases ignore a heartbeat with any other version, and then consider the node dead. */
const releasedForm = /^\d{1,6}\.\d{1,6}\.\d{1,6}(-[0-9A-Za-z.-]{1,32})?$/;
const commitAll = "git add -A; git -c user.name=t -c user.email=t@example.org commit -qm t";

describe("the product's version string", () => {
  for (const program of ["thsm", "thsm-node", "thsm-pkcs11d", "thsm-agent"]) {
    it(`is printed by ${program}`, async () => {
      const programs = join(packageFolder, "dist/programs");
      const { text } = await succeed(process.execPath, [`${programs}/${program}.js`, "--version"]);
      expect(text).to.equal(readFileSync(join(programs, "VERSION"), "utf8"));
      expect(text.trim()).to.match(releasedForm);
    });
  }

  needs(installed("dpkg")).it("makes newer Debian packages sort after older packages", async () => {
    let earlier = "0.3.0";
    for (const build of [
      ["0.4.0-dev-gffffffff-modified", "1000"],
      ["0.4.0-dev-g00000000", "1001"],
      ["0.4.0-g11111111-modified", "1002"],
      ["0.4.0-g11111111", "1002"],
      ["0.5.0-dev-unknown", "1003"],
    ]) {
      const later = (await succeed(`${packageFolder}packaging/deb-version`, build)).text.trim();
      const { code, text } = await run("dpkg", ["--compare-versions", earlier, "lt", later]);
      expect([code, text], `${earlier} < ${later}`).to.deep.equal([0, ""]);
      earlier = later;
    }
  });

  for (const [oldest = "", ...newer] of [
    ["node24.9.0", "node24.24.0", "node24.24.1", "node26.1.0"],
    ["nats2.15.3 go1.26.8", "nats2.15.3 go1.26.11", "nats2.15.10 go1.26.8", "nats2.16.0 go1.27.0"],
  ]) {
    needs(installed("dpkg")).it(
      `sorts later in Debian packages that are rebuilt with a newer bundled release than ${oldest}`,
      async () => {
        let earlier = "0.4.0";
        for (const build of [
          "0.5.0-dev-gffffffff 1000",
          "0.5.0-dev-g00000000 1001",
          "0.5.0-g11111111-archive 1002",
          "0.5.0-g11111111 1002",
          "0.5.1-dev-g22222222 1003",
          "0.5.1-g33333333 1004",
        ]) {
          for (const bundled of [oldest, ...newer]) {
            const words = `${build} ${bundled}`.split(" ");
            const later = (
              await succeed(`${packageFolder}packaging/deb-version`, words)
            ).text.trim();
            const { code, text } = await run("dpkg", ["--compare-versions", earlier, "lt", later]);
            expect([code, text], `${earlier} < ${later}`).to.deep.equal([0, ""]);
            earlier = later;
          }
        }
      },
    );
  }
});

needs(installed("git")).describe("the version string that is computed for a source tree", () => {
  let cwd: string, commit: string;
  const shell = (script: string): string =>
    execFileSync("sh", ["-ec", script], {
      cwd,
      env: { PATH: process.env["PATH"] },
      encoding: "utf8",
    }).trim();

  beforeEach(() => {
    cwd = mkdtempSync(join(tmpdir(), "thsm-version-"));
    for (const dir of ["bin", "src", "copy"]) mkdirSync(join(cwd, dir));
    cpSync(join(packageFolder, ".gitattributes"), join(cwd, ".gitattributes"));
    // This checkout may itself come from an archive.
    const script = readFileSync(join(packageFolder, "bin/version"), "utf8");
    const original = script.replace(/'[0-9a-f]{40}'/, () => "'$Format:%H$'");
    writeFileSync(join(cwd, "bin/version"), original, { mode: 0o755 });
    writeFileSync(join(cwd, "package.json"), '{"version":"1.2.3-dev"}');
    commit = shell(`git init -qb main; ${commitAll}; git rev-parse --short=8 HEAD`);
  });
  afterEach(() => rmSync(cwd, { recursive: true }));

  for (const [tree, script, origin] of [
    ["a clone with a user's own files", "touch cluster.toml", "gCOMMIT"],
    ["an edited file", "echo >>package.json", "gCOMMIT-modified"],
    ["a new source file", "touch src/new.ts", "gCOMMIT-modified"],
    ["an archive", "git archive HEAD | tar -xC copy; cd copy", "gCOMMIT-archive"],
    ["a copy inside another repository", "cp -R bin package.json copy; cd copy", "unknown"],
  ] as const) {
    it(`ends in ${origin} for ${tree}`, () => {
      expect(shell(`${script}; bin/version`))
        .to.equal(`1.2.3-dev-${origin.replace("COMMIT", commit)}`)
        .and.to.match(releasedForm);
    });
  }

  it("names the new commit when the tree is built again after a commit", () => {
    shell(`mkdir -p dist/programs; bin/version --write; ${commitAll}; bin/version --write`);
    const next = shell("git rev-parse --short=8 HEAD");
    expect(shell("cat dist/programs/VERSION")).to.equal(`1.2.3-dev-g${next}`);
  });
});
