/** @module bin/build.js with the real tsc, in a small project whose other build steps only record that they ran. */
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { expect } from "chai";
import { run } from "../support/run.js";

describe("the incremental build", () => {
  let cwd: string;
  const read = (name: string): string => fs.readFileSync(join(cwd, name), "utf8");
  const has = (name: string): boolean => fs.existsSync(join(cwd, name));
  function write(name: string, text: string): void {
    fs.mkdirSync(dirname(join(cwd, name)), { recursive: true });
    fs.writeFileSync(join(cwd, name), text);
    // As after unpacking an archive.
    fs.utimesSync(join(cwd, name), 1, 1);
  }
  async function build(...flags: string[]): Promise<string> {
    const { code, text } = await run(process.execPath, [resolve("bin/build.js"), ...flags], {
      cwd,
    });
    return code === 0 ? text.trim().replaceAll("\n", " ") : "failed";
  }

  beforeEach(async () => {
    cwd = fs.mkdtempSync(join(tmpdir(), "thsm-build-"));
    fs.symlinkSync(resolve("node_modules"), join(cwd, "node_modules"));
    const { compilerOptions, include } = JSON.parse(fs.readFileSync("tsconfig.json", "utf8"));
    write(
      "tsconfig.json",
      JSON.stringify({ compilerOptions: { ...compilerOptions, types: [] }, include }),
    );
    write(
      "package.json",
      JSON.stringify({ type: "module", scripts: { "build:native": "echo C" } }),
    );
    write("package-lock.json", "{}");
    write(
      "bin/bundle.js",
      `import fs from "fs"; fs.cpSync("dist/src", "dist/programs", { recursive: true }); console.log("bundles");`,
    );
    write("tools/manual/main.ts", `declare const console: any; console.log("manual");`);
    write("src/a.ts", "export const a = 1;");
    write("test/a.ts", "export {};");
    expect(await build()).to.equal("C bundles manual");
  });
  afterEach(() => fs.rmSync(cwd, { recursive: true }));

  it("repeats only the steps whose sources have changed", async () => {
    expect(await build()).to.equal("");
    write("src/a.c", "");
    expect(await build()).to.equal("C bundles");
    write("src/a.ts", "export const a = 2;");
    expect(await build("--no-programs")).to.equal("");
    expect(has("dist/programs/a.js"), "an outdated bundle").to.equal(false);
    expect(await build()).to.equal("bundles manual");
    expect(read("dist/programs/a.js")).to.include("a = 2");
  });

  it("removes output files that have no source", async () => {
    fs.rmSync(join(cwd, "test/a.ts"));
    write("dist/src/a.js", "edited");
    await build();
    expect(has("dist/test/a.js")).to.equal(false);
    expect(read("dist/src/a.js")).to.include("a = 1");
    write("src/a.ts", "export const a: string = 2;");
    expect([await build(), await build()]).to.deep.equal(["failed", "failed"]);
  });
});
