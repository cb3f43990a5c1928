/**
 * @module What was released stays. Beside this file each release has an archive of what a small cluster and its users
 * stored with it (streams, journals, shares, identities; exports, a bookmark, a checkpoint, signatures), and a list of
 * names that programs hold on to. PINs and keys in the archives are examples.
 */
import { mkdtempSync } from "node:fs";
import { readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { eventually } from "../support/eventually.js";
import { run, succeed, type Outcome } from "../support/run.js";
import { surface } from "../released/surface.js";

const thsm = fileURLToPath(new URL("../../programs/thsm.js", import.meta.url));
const folder = fileURLToPath(new URL("../../../test/released/", import.meta.url));
const releases = ["0.1.0"];

for (const release of releases) {
  describe(`what ${release} promised`, function () {
    this.timeout(300_000);

    it("has all names still", async () => {
      const now = await surface();
      const then = (await readFile(join(folder, `${release}.txt`), "utf8")).trim().split("\n");
      expect(then).to.have.length.greaterThan(100);
      expect(then.filter((name) => !now.has(name))).to.deep.equal([]);
    });
  });

  describe(`what ${release} stored`, function () {
    this.timeout(300_000);
    let dir: string;
    let env: NodeJS.ProcessEnv;
    const kept = (name: string): string => join(dir, "kept", name);
    const read = (name: string): Promise<Buffer> => readFile(kept(name));
    const use = (...args: string[]): Promise<Outcome> =>
      succeed(process.execPath, [thsm, ...args], { env });
    const tool = (...args: string[]): Promise<Outcome> =>
      succeed("pkcs11-tool", ["--module", env["THSM_PKCS11_MODULE"] ?? "", ...args], { env });

    before(async () => {
      dir = mkdtempSync(join(tmpdir(), "thsm-released-"));
      await succeed("tar", ["-C", dir, "-xzf", join(folder, `${release}.tar.gz`)]);
      for (const entry of await readdir(dir, { recursive: true, withFileTypes: true })) {
        if (!entry.isFile() || !/\.(toml|conf|json)$/.test(entry.name)) continue;
        const file = join(entry.parentPath, entry.name);
        const text = await readFile(file, "latin1");
        if (text.includes("@DIR@")) await writeFile(file, text.replaceAll("@DIR@", dir), "latin1");
      }
      const up = ["dev", "up", "--detach", "--parties", "3", "--threshold", "2"];
      const flags = ["--json", ...up, "--dir", join(dir, "cluster")];
      const started = await succeed(process.execPath, [thsm, ...flags]);
      env = { ...process.env, ...(JSON.parse(started.stdout.toString()) as object) };
    });

    after(async () => {
      await run(process.execPath, [thsm, "dev", "down", "--dir", join(dir, "cluster")]);
      await rm(dir, { recursive: true, force: true, maxRetries: 5 });
    });

    it("has its keys, which sign and decrypt as then", async () => {
      for (const key of ["zsk", "ksk", "box"]) {
        const { stdout } = await use("key", "show", key, "--pem");
        expect(stdout, key).to.deep.equal(await read(`${key}.pem`));
      }
      await use("sign", "--key", "zsk", "-o", kept("again"), kept("message"));
      expect(await read("again")).to.deep.equal(await read("zsk.sig"));

      const keys = JSON.parse((await use("key", "list", "--json")).stdout.toString()) as {
        label: string;
        id: string;
      }[];
      const { id = "" } = keys.find(({ label }) => label === "box") ?? {};
      const oaep = ["--mechanism", "RSA-PKCS-OAEP", "--hash-algorithm", "SHA-1", "--id", id];
      const login = ["--login", "--pin", env["THSM_PIN"] ?? "", "--decrypt"];
      await tool(...login, ...oaep, "-i", kept("cipher"), "-o", kept("opened"));
      expect(await read("opened")).to.deep.equal(await read("plain"));
    });

    it("has its certificate", async () => {
      const wanted = ["--read-object", "--type", "cert", "--label", "kept-cert"];
      await tool(...wanted, "-o", kept("read.der"));
      expect(await read("read.der")).to.deep.equal(await read("cert.der"));
    });

    it("has a clean history, by its streams, a bookmark, a checkpoint and two exports", async () => {
      const before = ["--bookmark", kept("bookmark"), "--checkpoint", kept("checkpoint")];
      await use("audit", "verify", ...before);
      await use("audit", "verify", "--offline", kept("export"));
      await use("audit", "import", kept("export-packed"), kept("unpacked"));
    });

    it("has keys that later versions deal anew, under the same public key", async () => {
      const redealt = use("key", "redeal", "zsk");
      const nodes = join(dir, "cluster", "nodes");
      for (const name of ["n1", "n2"]) {
        const onNode = ["--config", join(nodes, name, "node.toml"), "--json", "node", "approve"];
        const hash = await eventually(`a wish on ${name}`, async () => {
          const shown = JSON.parse((await use(...onNode)).stdout.toString()) as {
            redeals: { hash: string }[];
          };
          return shown.redeals[0]?.hash;
        });
        await use(...onNode, "--yes", hash);
      }
      expect((await redealt).stdout.toString()).to.match(/epoch 1\); no older share is left/);
      expect((await use("key", "show", "zsk", "--pem")).stdout).to.deep.equal(
        await read("zsk.pem"),
      );
      await use("sign", "--key", "zsk", "-o", kept("again"), kept("message"));
      expect(await read("again")).to.deep.equal(await read("zsk.sig"));
      await use("audit", "verify");
    });

    it("takes new keys beside the old ones", async () => {
      await use("key", "generate", "--label", "new", "--bits", "1024");
    });
  });
}
