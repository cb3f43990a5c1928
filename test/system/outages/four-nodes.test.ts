/** @module The four-node P-256 cluster of docs/start/planning.md, installed with the defaults of a new cluster. */
import { rm } from "node:fs/promises";
import { expect } from "chai";
import { connect, type KeyInfo } from "../../../src/client/index.js";
import { clusterStatus } from "../../../src/health/index.js";
import { silentLogger } from "../../../src/base/log.js";
import { createCustodians } from "../../support/custodians.js";
import { Machines } from "../../support/joined-cluster.js";
import { zone, type Knot } from "../../support/knot.js";
import { needs, slow } from "../../support/needs.js";
import { procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";

const nodes = ["n1", "n2", "n3", "n4"];
const hosts = ["s1", ...nodes, "client", "aud"];
const generate = ["key", "generate", "--algorithm", "p256", "--label"];

async function install(machines: Machines, flags: readonly string[] = []): Promise<void> {
  await machines.install(hosts, flags);
  await machines.status(/nodes: 4 of 4 work/);
}

async function findingsOf(machines: Machines): Promise<string[]> {
  const { findings } = await clusterStatus(machines.at("client", "client.toml"));
  return findings.map(({ code }) => code);
}

describe("four nodes with P-256 keys and custodian backups", function () {
  this.timeout(300_000);
  const step = procedure();
  let machines: Machines, knot: Knot;

  before(async () => {
    machines = new Machines();
    const custodians = await createCustodians(machines.root, ["anna", "bert"]);
    await install(machines, ["--custodians", ...custodians]);
    knot = await machines.startKnot();
  });
  after(() => machines.root.close());

  async function keys(): Promise<readonly KeyInfo[]> {
    const client = await connect({
      configFile: machines.at("client", "client.toml"),
      log: silentLogger,
    });
    return await client.keys("dns").finally(() => client.close());
  }
  const incomplete = async (): Promise<KeyInfo[]> =>
    (await keys()).filter(({ lacking }) => lacking.length > 0);
  const signWith = ({ keyId }: KeyInfo): Promise<string> =>
    machines.ok("sign", "--key", keyId, "-o", machines.at("signature"), machines.bundle);

  /** Fails unless a validator accepts the new signatures. */
  async function signZone(): Promise<void> {
    await knot.beginSigning();
    await knot.finishSigning();
  }

  step("sign the zone after a crash of any one node", async () => {
    expect((await keys()).map(({ threshold }) => threshold)).to.deep.equal([3, 3]);
    for (const node of nodes) {
      await machines.crash(node);
      await signZone();
      await machines.start(node);
    }
  });

  step("generate Knot's next ZSK while one node is down", async () => {
    await machines.crash("n4");
    knot.mark();
    await knot.ctl("zone-key-rollover", zone, "zsk");
    await knot.finishSigning();
    const [key] = await incomplete();
    expect(key).to.deep.include({ threshold: 3, lacking: ["n4"], exposures: [] });
    await signWith(key!);
  });

  step(
    "give a node that missed a key generation its share without approvals, after which another node may fail",
    async () => {
      expect(await findingsOf(machines)).to.include("key-lacks-shares");
      const [key] = await incomplete();
      await machines.start("n4");
      await until("n4 has its share", async () => (await incomplete()).length === 0);
      expect(await findingsOf(machines)).to.not.include("key-lacks-shares");
      await machines.crash("n2");
      await signWith(key!);
    },
  );

  step("replace a lost node, also for a key that was generated without it", async () => {
    for (const dir of ["n2", "n2-state"]) await rm(machines.at(dir), { recursive: true });
    await machines.ok(...generate, "meanwhile");
    const { code, text } = await machines.replace("n2", "n5", ["n1", "n3", "n4"]);
    expect(code, text).to.equal(0);
    await machines.crash("n1");
    await signZone();
    const all = await keys();
    expect(all).to.have.length(4);
    for (const key of all) {
      expect(key).to.deep.include({ threshold: 3, lacking: [], exposures: [] });
      await signWith(key);
    }
    await machines.start("n1");
    await machines.ok("audit", "verify");
  });
});

needs(slow).describe("four nodes with P-256 and no custodians", function () {
  this.timeout(300_000);
  let machines: Machines;
  before(() => install((machines = new Machines())));
  after(() => machines.root.close());

  it("generate a key while one node is down only with minimumAccepted", async () => {
    await machines.ok(...generate, "first");
    await machines.crash("n4");
    expect((await machines.thsm(...generate, "next")).text).to.include("n4 did not accept a share");
    expect(await findingsOf(machines)).to.include("rollover-blocked");
    await machines.edit("client/client.toml", /^/, "minimumAccepted = 3\n");
    await machines.ok(...generate, "next");
  });
});
