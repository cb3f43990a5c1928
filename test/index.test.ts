import { access, mkdir, mkdtemp, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import * as api from "threshold-hsm";
import * as admin from "threshold-hsm/admin";
import * as audit from "threshold-hsm/audit";
import { succeed } from "./support/run.js";

interface Manifest {
  readonly exports: Readonly<Record<string, Readonly<Record<string, string>>>>;
  readonly bin: Readonly<Record<string, string>>;
  readonly files: readonly string[];
}

const root = resolve(".");

/** The files that Node.js loads with these arguments. */
async function filesLoadedBy(...words: string[]): Promise<string[]> {
  const hook = `import { registerHooks } from "node:module";
    registerHooks({ load: (url, context, next) => (console.log(url), next(url, context)) });`;
  const preload = `data:text/javascript,${encodeURIComponent(hook)}`;
  const { text } = await succeed(process.execPath, ["--import", preload, ...words]);
  return (text.match(/^file:.*/gm) ?? []).map((url) => fileURLToPath(url));
}

describe("the npm package", function () {
  this.timeout(60_000);

  it("offers the client and its errors to programs", () => {
    expect(api).to.include.keys("connect", "HsmError", "QuorumError");
  });

  it("exports the audit and administration APIs separately, and exports no new internal name", () => {
    expect(audit)
      .to.include.keys("openHistory", "verifyHistory")
      .and.not.have.any.keys("connect", "hourMs");
    expect(admin).to.include.keys("clusterStatus").and.not.have.any.keys("oneLine");
    expect(api)
      .to.include.keys("WrongPinError")
      .and.not.have.any.keys("recoverKeys", "hourMs", "openHistory");
  });

  it("is imported from a few bundled files, whose errors are of one class", async () => {
    const files = await filesLoadedBy("-e", 'import("threshold-hsm")');
    expect(files.length).to.be.within(1, 20);
    const error = await admin.clusterStatus("/nonexistent").catch((one: unknown) => one);
    expect(error).to.be.instanceOf(api.HsmError);
  });

  it("has a command that lists keys without loading the audit", async () => {
    const files = await filesLoadedBy("dist/programs/thsm.js", "key", "list", "--help");
    const code = (await Promise.all(files.map((file) => readFile(file, "utf8")))).join();
    expect(
      ["client/client.js", "audit/checks/audit.js"].filter((one) =>
        code.includes(`// dist/src/${one}`),
      ),
    ).to.deep.equal(["client/client.js"]);
  });

  it("contains the files that its package.json refers to", async () => {
    const { exports, bin, files } = JSON.parse(await readFile("package.json", "utf8")) as Manifest;
    for (const path of [...Object.values(exports).flatMap(Object.values), ...Object.values(bin)]) {
      await access(path);
      expect(files.some((part) => path.startsWith(`./${part}/`))).to.equal(true, path);
    }
  });

  it("lets the README's program compile where it is installed", async () => {
    const [, program = ""] = /^```ts\n(.*?)^```/ms.exec(await readFile("README.md", "utf8")) ?? [];
    expect(program).to.contain('from "threshold-hsm"');
    const directory = await mkdtemp(join(tmpdir(), "thsm-package-"));
    try {
      const modules = join(directory, "node_modules");
      await mkdir(modules);
      await symlink(root, join(modules, "threshold-hsm"));
      await symlink(join(root, "node_modules", "@types"), join(modules, "@types"));
      const given = "declare const pin: string;\ndeclare const digest: Uint8Array;\n";
      await writeFile(join(directory, "program.mts"), given + program);
      const compilerOptions = { noEmit: true, strict: true, module: "nodenext", types: ["node"] };
      await writeFile(join(directory, "tsconfig.json"), JSON.stringify({ compilerOptions }));
      await succeed("node_modules/.bin/tsc", ["--project", directory]);
    } finally {
      await rm(directory, { recursive: true, force: true });
    }
  });
});
