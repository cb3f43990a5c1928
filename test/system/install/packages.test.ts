/**
 * @module What users install: a tarball and a git URL, in an empty folder outside of the checkout. Each has the programs,
 * the PKCS#11 module and the typed API, and the README's example runs with them.
 */
import { existsSync, mkdtempSync } from "node:fs";
import { cp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { softwareVersion } from "../../../src/base/package.js";
import { installed as has, needs, slow } from "../../support/needs.js";
import { run, succeed } from "../../support/run.js";

const checkout = fileURLToPath(new URL("../../../../", import.meta.url));
const quick = ["--no-audit", "--no-fund", "--prefer-offline"];
/** npm 12 refuses a git URL without this flag. */
const fromGit = ["--allow-git=all", `git+file://${checkout}`];
const configuration = {
  compilerOptions: { strict: true, module: "nodenext", target: "es2025", types: ["node"] },
};

interface Component {
  readonly name: string;
  readonly version: string;
  readonly components?: readonly Component[];
}

function contentsOf({ components = [] }: Component): string[] {
  return components.flatMap((one) => [`${one.name} ${one.version}`, ...contentsOf(one)]);
}

describe("the project's package", function () {
  this.timeout(600_000);
  let dir: string;
  beforeEach(async () => {
    dir = mkdtempSync(join(tmpdir(), "thsm-package-"));
    await writeFile(join(dir, "package.json"), '{"name":"user","private":true,"type":"module"}');
  });
  afterEach(() => rm(dir, { recursive: true, force: true, maxRetries: 5 }));

  // `npm run` hands the checkout's own settings down, which are not the user's.
  const env = Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !name.toLowerCase().startsWith("npm_")),
  );
  // The registry may need the certificates that `hooks.ts` keeps from other processes.
  env["NODE_EXTRA_CA_CERTS"] = process.env["THSM_TEST_CA_CERTS"];
  const inDir = async (command: string, ...args: string[]): Promise<string> =>
    (await succeed(command, args, { cwd: dir, env, timeoutMs: 600_000 })).stdout.toString("utf8");

  it("is not built again when npm 10 packs it despite ignore-scripts", async () => {
    // This copy has no sources, so any attempt to build fails.
    const prepare = join(dir, "bin/prepare");
    await cp(join(checkout, "bin/prepare"), prepare);
    const builds = async (command: string, ignores: string): Promise<boolean> => {
      const settings = { npm_command: command, npm_config_ignore_scripts: ignores };
      return (await run(prepare, [], { env: { ...env, ...settings } })).code !== 0;
    };
    expect(await builds("pack", "true")).to.equal(false);
    expect(await builds("pack", "")).to.equal(true);
    expect(await builds("install", "true")).to.equal(true);
  });

  it("installed from a tarball starts a cluster, generates a key, signs, and runs the README's example", async () => {
    const pack = ["pack", "--silent", "--ignore-scripts", "--pack-destination", dir];
    await succeed("npm", pack, { cwd: checkout });
    const tarball = (await readdir(dir)).find((name) => name.endsWith(".tgz")) ?? "";
    await inDir("npm", "install", ...quick, `./${tarball}`, "@types/node@20");
    const readme = await readFile(join(checkout, "README.md"), "utf8");
    const [, example = ""] = /```ts\n([^]*?)```/.exec(readme) ?? [];
    await writeFile(join(dir, "example.ts"), example);
    await writeFile(join(dir, "tsconfig.json"), JSON.stringify(configuration));
    await inDir(join(checkout, "node_modules/.bin/tsc"));

    const thsm = join(dir, "node_modules/.bin/thsm");
    const cluster = join(dir, "dev");
    const small = ["--parties", "3", "--threshold", "2"];
    const up = await inDir(thsm, "--json", "dev", "up", "--detach", "--dir", cluster, ...small);
    try {
      const users = { ...env, ...(JSON.parse(up) as Record<string, string>) };
      expect(existsSync(users["THSM_PKCS11_MODULE"] ?? "")).to.equal(true);
      const signature = await succeed(process.execPath, ["example.js"], {
        cwd: dir,
        env: users,
      });
      expect(Buffer.from(signature.stdout.toString("utf8"), "base64")).to.have.length(64);
      await succeed(thsm, ["sign", "--key", "example", "-o", "sig", "package.json"], {
        cwd: dir,
        env: users,
      });
    } finally {
      await inDir(thsm, "dev", "down", "--dir", cluster);
    }
  });

  needs(slow, has("go"), has("dpkg-deb")).it("is released with checksums and an SBOM", async () => {
    const build = join(checkout, "packaging/build-release");
    await inDir(build, "out");
    const checked = await inDir("sh", "-c", "cd out && LC_ALL=C sha256sum --check SHA256SUMS");
    expect(checked.match(/\w+(?=: OK)/g)).to.deep.equal(["tgz", "deb", "deb", "deb", "json"]);

    const sbom = JSON.parse(await readFile(join(dir, "out/sbom.cdx.json"), "utf8")) as Component;
    const contents = contentsOf(sbom).join("\n");
    const pinned = (file: string): Promise<string> =>
      inDir("sed", "-n", "s/^[a-z_]*_version=//p", join(checkout, "packaging", file));
    expect(contents)
      .to.include(`.tgz ${softwareVersion}\n`)
      .and.to.include(`\nnode ${await pinned("node.pin")}`)
      .and.to.include(`/nats-server/v2 ${await pinned("nats-server.pin")}`);
    // sodium-native is a development dependency whose binaries we ship.
    for (const name of ["openssl", "stdlib", "golang.org/x/crypto", "pino", "sodium-native"])
      expect(contents).to.include(`\n${name} `);
    expect(contents).to.include("\nminisearch ").and.to.include("\n@mermaid-js/tiny ");
    expect(contents).not.to.include("mocha").and.not.to.include("eleventy");
    expect((await run(build, [join(dir, "out")])).text).to.include("is not empty");
  });

  it("for Debian is not built with a download that differs from the pinned Node.js", async () => {
    const script = `cp -R "$0/bin" "$0/packaging" .; . packaging/node.pin
      install -D "$0/dist/programs/VERSION" dist/programs/VERSION
      install -D /bin/true ".tools/node/$node_version/node"; packaging/build-deb`;
    const { code, text } = await run("bash", ["-ec", script, checkout], { cwd: dir });
    expect(code, text).to.equal(1);
    expect(text).to.include("differs from packaging/node.pin");
  });

  it("is not installed by make if p11-kit reports no module directory", async () => {
    const told = [`DESTDIR=${dir}`, "LIBDIR=", "-C", checkout, "install-module"];
    const { code, text } = await run("make", told);
    expect(code).to.equal(2);
    expect(text).to.contain("libp11-kit-dev");
    expect(await readdir(dir)).to.deep.equal(["package.json"]);
  });

  for (const [what, settings, message] of [
    ["has another checksum", { THSM_NODE_SHA256: "00" }, "differs from THSM_NODE_SHA256"],
    ["needs other packages' libraries", { THSM_NODE: "/bin/bash" }, "needs libtinfo"],
  ] as const) {
    it(`for Debian is not built with a Node.js that ${what}`, async () => {
      const options = { cwd: checkout, env: { ...env, ...settings } };
      const { code, text } = await run("packaging/build-deb", [dir], options);
      expect(code).to.equal(1);
      expect(text).to.contain(message);
      expect(await readdir(dir)).to.deep.equal(["package.json"]);
    });
  }

  // Each of these installs all build tools, and builds the project again.
  needs(slow).it("can be installed globally from a git URL", async () => {
    await inDir("npm", "install", "--global", "--prefix", dir, ...quick, ...fromGit);
    const installed = join(dir, "lib/node_modules/threshold-hsm");
    expect(existsSync(join(installed, "dist/module/libthsm-pkcs11.so"))).to.equal(true);
    const commit = (await inDir("git", "-C", checkout, "rev-parse", "HEAD")).slice(0, 8);
    expect(await inDir("bin/thsm", "--version")).to.include(`-g${commit}\n`);
    const imported = 'import("threshold-hsm").then((all) => console.log(typeof all.connect))';
    const { text } = await succeed(process.execPath, ["-e", imported], { cwd: join(dir, "lib") });
    expect(text.trim()).to.equal("function");
  });

  needs(slow).it("is built automatically when npm installs it from a git URL", async () => {
    await inDir("npm", "install", ...quick, ...fromGit);
    const installed = join(dir, "node_modules/threshold-hsm");
    expect(existsSync(join(installed, "dist/module/libthsm-pkcs11.so"))).to.equal(true);
    expect(await inDir("node_modules/.bin/thsm", "--version")).to.match(/^\d+\.\d+\.\d+/);
    const imported = 'import("threshold-hsm").then((all) => console.log(typeof all.connect))';
    expect((await inDir(process.execPath, "-e", imported)).trim()).to.equal("function");
  });
});
