/** @module A cluster follows docs/install/upgrade.md, “Return from a failed upgrade”, and is then upgraded again. */
import * as all from "../../support/joined-cluster.js";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { packageFolder } from "../../../src/base/package.js";
import { previous, previousBuild } from "../../released/releases.js";
import { eventually } from "../../support/eventually.js";
import { needs, releasedBuild, slow } from "../../support/needs.js";
import { procedure } from "../../support/steps.js";

const title = `a cluster's downgrade to release ${previous.version}`;
const build = releasedBuild(previous.commit);

needs(build).describe(`${title} with one server`, function () {
  returns(this, ["s1"], ["n1", "n2", "n3"]);
});
needs(build, slow).describe(`${title} with three servers`, function () {
  returns(this, all.servers, all.nodes);
});

function returns(suite: Mocha.Suite, servers: readonly string[], nodes: readonly string[]): void {
  suite.timeout(900_000);
  const step = procedure();
  const hosts = [...servers, ...nodes, "client", "aud"];
  const labels = ["ed", "ec", "mixed", "rsa"];
  let machines: all.Machines;

  /** Restarts these hosts with a build, which the commands then also use. */
  async function install(folder: string, names: readonly string[]): Promise<void> {
    machines.build = folder;
    machines.root.env["THSM_PKCS11_MODULE"] = join(folder, "dist/module/libthsm-pkcs11.so");
    await Promise.all(names.map((name) => machines.start(name)));
    await machines.status(new RegExp(`^SIGNING WORKS; nodes: ${nodes.length} of`));
  }
  const generate = (label: string, ...flags: string[]): Promise<string> =>
    machines.ok("key", "generate", "--label", label, ...flags);
  async function sign(keys: readonly string[]): Promise<void> {
    for (const key of keys) await machines.ok("sign", "--key", key, machines.bundle);
  }
  const shares = (): Promise<string[][]> =>
    Promise.all(nodes.map((name) => readdir(machines.at(`${name}-state`, "keys"))));
  async function expectHealth(): Promise<void> {
    const status = ["status", "--as", machines.at("admin/workstation/operator.toml")];
    const isSilent = async (): Promise<boolean> => (await machines.thsm(...status)).code === 0;
    await eventually("a status without warnings", isSilent, 60_000).catch(() =>
      machines.ok(...status),
    );
    await machines.ok("audit", "archive", "--now");
    expect(await machines.ok("audit", "verify")).to.match(/^0 findings/m);
  }

  before(async () => {
    machines = Object.assign(new all.Machines(), { build: previousBuild });
    await machines.create(hosts);
    await machines.joinAll(hosts);
    await install(previousBuild, hosts);
    await generate("ed", "--algorithm", "ed25519");
    await generate("ec", "--algorithm", "p256");
    await machines.ok("audit", "archive", "--now");
  });
  after(() => machines.root.close());

  step("works when only some of the machines are downgraded", async () => {
    await install(packageFolder, ["n1", "n2", "s1"]);
    await generate("mixed", "--algorithm", "ed25519");
    await install(previousBuild, ["n1", "n2", "s1"]);
    await sign(["mixed"]);
  });

  step(
    "is possible after the new release has run on all machines, and has changed keys and the archive",
    async () => {
      await install(packageFolder, hosts);
      await generate("rsa", "--bits", "1024");
      await machines.ok("key", "refresh", "ec");
      await machines.ok("key", "destroy", "mixed", "--wait", "--force");
      await machines.change("--quorum", `${nodes.length}`, "--wait", "0");
      const config = ["--config", machines.at("n1/node.toml")];
      const [hash = ""] = await eventually("the proposal", async () => {
        const { stdout } = await machines.thsm("node", "approve", ...config);
        return /(?<=thsm node reject )\w+/.exec(stdout.toString()) ?? undefined;
      });
      await machines.ok("node", "reject", hash, ...config);
      await machines.ok("audit", "archive", "--now");
    },
  );

  step(
    "keeps every share, and the cluster signs and is healthy, after all machines are downgraded",
    async () => {
      const held = await shares();
      for (const names of [["client"], nodes, servers]) await install(previousBuild, names);
      await machines.ok("key", "keep", "mixed");
      await sign(labels);
      const { code, text } = await machines.root.pkcs11Tool("--list-objects");
      expect(code, text).to.equal(0);
      expect(text.match(/^Private Key Object/gm)).to.have.lengthOf(labels.length);
      expect(await shares()).to.deep.equal(held);
      await machines.ok("key", "refresh", "ec");
      await expectHealth();
    },
  );

  step("allows a second upgrade, after which no node lacks a file", async () => {
    await install(packageFolder, hosts);
    await machines.ok("key", "refresh", "ec");
    await sign(["ec", "mixed"]);
    await expectHealth();
  });
}
