/** @module `thsm knot import` beside a Knot that signs a listed zone and a catalog's members with key files. */
import { spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdir, rename, rm, writeFile } from "node:fs/promises";
import { expect } from "chai";
import { findProgram } from "../../../src/process/find-program.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { installed, needs } from "../../support/needs.js";
import { succeed, type Outcome } from "../../support/run.js";
import { procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";

needs(installed("knotd")).describe("thsm knot import", function () {
  this.timeout(180_000);
  const step = procedure();
  const zones = ["listed.test", "a.test", "b.test"];
  let cluster: TestCluster;
  const path = (name: string): string => cluster.path("knot", name);
  const tool = async (name: string, ...args: string[]): Promise<string> =>
    (await succeed(findProgram(name)!, ["-c", path("knot.conf"), ...args])).stdout.toString();
  const moveIn = (...flags: string[]): Promise<Outcome> =>
    cluster.thsm("knot", "import", "--socket", path("knot.sock"), ...flags);
  const generate = async (zone: string, ...attributes: string[]): Promise<string> =>
    (await tool("keymgr", zone, "generate", "publish=0", "active=0", ...attributes)).trim();
  const held = async (): Promise<string[]> =>
    (await cluster.thsmJson<{ id: string }[]>("key", "list")).map(({ id }) => id);

  async function configure(policy: string): Promise<void> {
    await writeFile(
      path("knot.conf"),
      `server:\n  rundir: ${path("")}\ndatabase:\n  storage: ${path("")}
keystore:
  - id: hsm
    backend: pkcs11
    config: "pkcs11:token=dns;pin-value=${cluster.pin} ${cluster.module}"
policy:\n  - id: own\n    ${policy}
template:
  - id: signed
    file: ${path("zone")}
    zonefile-sync: -1
    dnssec-signing: on
    dnssec-policy: own
zone:
  - domain: listed.test
    template: signed
  - domain: catalog.test
    file: ${path("catalog.zone")}
    catalog-role: interpret
    catalog-template: signed\n`,
    );
  }

  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2 });
    await mkdir(path(""));
    const apex = "$TTL 60\n@ SOA ns.invalid. host.invalid. 1 1h 1h 1w 60\n@ NS ns.invalid.\n";
    await writeFile(path("zone"), apex);
    const members = 'version TXT "2"\na.zones PTR a.test.\nb.zones PTR b.test.\n';
    await writeFile(path("catalog.zone"), apex + members);
    await configure("manual: off");
    const env = { ...process.env, ...cluster.env };
    cluster.adopt(
      spawn(findProgram("knotd")!, ["-c", path("knot.conf")], { env, stdio: "ignore" }),
    );
    await until("Knot has its socket", () => existsSync(path("knot.sock")));
    await until("Knot has loaded all zones", async () => {
      const text = await tool("knotc", "zone-status", "+serial");
      return text.match(/serial: \d/g)?.length === 4;
    });
  });
  after(() => cluster?.close());

  step("imports the keys of all zones, but advises no switch while they can roll", async () => {
    const { code, text } = await moveIn();
    expect(code, text).to.equal(3);
    for (const zone of zones) expect(text).to.include(zone);
    expect(text).to.include("manual: on").and.not.include("catalog.test");
    expect(await held()).to.have.length(6);
  });

  step("names each key that it cannot import, and imports the others", async () => {
    await configure("manual: on");
    await tool("knotc", "-b", "reload");
    const [missing, taken] = [await generate("a.test"), await generate("a.test")];
    await rename(path(`keys/keys/${missing}.pem`), path("missing.pem"));
    await cluster.thsmJson("key", "generate", "--algorithm", "p256", "--label", "x", "--id", taken);
    await generate("b.test", "algorithm=7", "size=1024");
    const shared = await generate("a.test", "algorithm=15", "ksk=yes");
    await tool("keymgr", "b.test", "share", shared, "a.test");
    await writeFile(path("other.key"), await tool("keymgr", "listed.test", "dnskey"));
    await tool("keymgr", "b.test", "import-pub", path("other.key"));

    const { code, stdout, text } = await moveIn("--json");
    expect(code, text).to.equal(3);
    expect((JSON.parse(stdout.toString()) as { problems: string[] }).problems, text).to.have.length(
      3,
    );
    for (const part of [
      `${missing}.pem does not exist`,
      `key with the id ${taken}`,
      "--allow-short",
    ])
      expect(text).to.include(part);
    expect(await held())
      .to.include(shared)
      .and.have.length(8);
    await rename(path("missing.pem"), path(`keys/keys/${missing}.pem`));
    await tool("keymgr", "a.test", "delete", taken);
  });

  step(
    "imports only the rest when it is repeated, and Knot then signs through the token",
    async () => {
      const { code, text } = await moveIn("--allow-short");
      expect(code, text).to.equal(0);
      expect(await held()).to.have.length(10);
      const client = await cluster.client();
      const keys = await client.keys("dns").finally(() => client.close());
      expect(keys.filter(({ policy }) => policy.hashes.includes("sha1"))).to.have.length(1);
      await configure("manual: on\n    keystore: hsm");
      await rm(path("keys/keys"), { recursive: true });
      await tool("knotc", "-b", "reload");
      await tool("knotc", "-b", "zone-sign", "listed.test", "a.test");
      expect((await moveIn()).code).to.equal(0);
    },
  );

  step("fails if Knot's key database is gone", async () => {
    await rm(path("keys"), { recursive: true });
    const { code, text } = await moveIn();
    expect(text).to.include("ERR_NAME_SERVER");
    expect(code).to.equal(2);
  });
});
