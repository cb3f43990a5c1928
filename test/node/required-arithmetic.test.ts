/** @module A node needs constant-time arithmetic. The other programs work without the addon. */
import { createPublicKey, verify } from "node:crypto";
import { cp, readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { packageFolder } from "../../src/base/package.js";
import { answered, createCustodians, keyFlagsOf } from "../support/custodians.js";
import { TestCluster } from "../support/dev-cluster.js";
import { run, type Outcome, type RunOptions } from "../support/run.js";
import { spawnNodeBy, spawnNodeWith } from "./harness.js";

/** Root ignores the limit unless it drops the capability. */
const unprivileged =
  process.getuid?.() === 0 ? ["setpriv", "--bounding-set=-ipc_lock", "--inh-caps=-ipc_lock"] : [];

describe("a machine that lacks a protection for key shares", function () {
  this.timeout(180_000);
  const cluster = new TestCluster({ parties: 3, threshold: 2, daemon: false });
  const config = join(cluster.dir, "nodes", "n1", "node.toml");

  /** Runs a program of an installation that has neither the elliptic addon nor libsodium. */
  function runWithoutAddon(
    program: string,
    words: string[],
    options: RunOptions = {},
  ): Promise<Outcome> {
    const file = cluster.path("bare/dist/programs", `${program}.js`);
    return run(process.execPath, [file, ...words], { env: cluster.env, ...options });
  }

  async function thsm(...words: string[]): Promise<Outcome> {
    const outcome = await runWithoutAddon("thsm", words);
    expect(outcome.code, outcome.text).to.equal(0);
    return outcome;
  }

  before(async () => {
    await cluster.up();
    const filter = (file: string): boolean => !/(elliptic|sodium-.*)\.node$/.test(file);
    for (const name of ["dist/programs", "package.json"])
      await cp(join(packageFolder, name), cluster.path("bare", name), { recursive: true, filter });
  });
  after(() => cluster.close());

  it("runs no node without the addon: it does not start, and fails its check", async () => {
    for (const flags of [[], ["--check-files"], ["--check"]]) {
      const { code, text } = await runWithoutAddon("thsm-node", ["--config", config, ...flags]);
      expect(code, text).to.equal(2);
      expect(text).to.match(
        /elliptic\.node does not load: install the package.*ERR_INVALID_CONFIG/,
      );
    }
    const doctor = await runWithoutAddon("thsm", ["doctor", "--config", config]);
    expect(doctor.text).to.match(/^PROGRAM_UNREADABLE[^]*elliptic\.node[^]*--reinstall/m);
  });

  for (const fault of ["p256", "p384", "ed25519", "openssl"]) {
    it(`runs no node if ${fault} fails its self-test`, async () => {
      const preload = new URL(`faulty-arithmetic.js?fault=${fault}`, import.meta.url);
      const node = spawnNodeWith(preload, config);
      expect(await node.ended()).to.equal(2);
      expect(node.output()).to.include(
        fault === "openssl" ? "OpenSSL cannot exponentiate" : "fails its self-test",
      );
    });
  }

  it("lets neither thsm join nor thsm node seal stop a node that could not start again", async () => {
    const urlOf = (path: string): string => JSON.stringify(new URL(path, import.meta.url));
    const script = `
      await import(${urlOf("faulty-arithmetic.js?fault=p256")});
      const { requireServices } = await import(${urlOf("../../src/admin/join/services.js")});
      const { NodeUnit } = await import(${urlOf("../../src/admin/seal/node-unit.js")});
      const report = (error) => console.log(error.message);
      await requireServices({ role: "node", dir: "none" }).catch(report);
      await new NodeUnit("thsm-test-none").whileStopped(async () => {}).catch(report);`;
    const { text } = await run(process.execPath, ["--input-type=module", "--eval", script]);
    expect(text.match(/fails its self-test/g), text).to.have.lengthOf(2);
  });

  it("generates keys, signs, audits and exports backups without the addon", async () => {
    const custodians = await createCustodians(cluster, ["anna", "bert", "carla"]);
    const backups = cluster.path("backups");
    const data = cluster.path("data");
    await writeFile(data, "signed text");
    const hashes = { p256: "sha256", ed25519: null };
    for (const [label, hash] of Object.entries(hashes)) {
      await thsm(
        "key",
        "generate",
        "--label",
        label,
        "--algorithm",
        label,
        "--backup",
        backups,
        "--custodians",
        ...custodians,
      );
      const signature = (await thsm("sign", "--key", label, data)).stdout;
      const publicKey = createPublicKey((await thsm("key", "show", "--pem", label)).stdout);
      expect(verify(hash, await readFile(data), publicKey, signature)).to.equal(true);
    }
    await cluster.settled();
    await thsm("audit", "verify");

    const out = cluster.path("exported");
    const words = [
      "backup",
      "export",
      "--exchange",
      cluster.path("exchange"),
      "--out",
      out,
      "--zone",
      "example.com.",
      "--ksk",
      "p256",
      backups,
    ];
    const { code, text } = await answered(
      (onScreen) => runWithoutAddon("thsm", words, { onScreen }),
      [keyFlagsOf(cluster, "anna"), keyFlagsOf(cluster, "bert")],
    );
    expect(code, text).to.equal(0);
    expect((await readdir(out)).filter((name) => name.endsWith(".private"))).to.have.lengthOf(1);
  });

  it("signs without locked memory, and warns once", async () => {
    await cluster.kill("n1");
    const node = spawnNodeBy([...unprivileged, "prlimit", "--memlock=0"], config);
    try {
      await node.logged('"serving"');
      const client = await cluster.client();
      try {
        // A P-256 key needs all three nodes.
        const { keyId } = await client.generateKey({
          token: "dns",
          label: "unlocked",
          algorithm: "p256",
        });
        const session = await client.openSession("dns", "test");
        const sign = () =>
          session.sign({ keyId, encoding: "ecdsa", data: new Uint8Array(32).fill(1) });
        await Promise.all(Array.from({ length: 20 }, sign));
      } finally {
        await client.close();
      }
    } finally {
      await node.kill();
      await cluster.startNode("n1");
    }
    expect(node.output().match(/memory-not-locked/g)).to.have.lengthOf(1);
    expect(await cluster.log("n2")).to.not.include("memory-not-locked");
  });
});
