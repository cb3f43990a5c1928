/** @module A 2-of-3 cluster without backups loses a share, and then a machine, and is repaired as docs/operate/members.md describes. */
import { readdir, rm, truncate } from "node:fs/promises";
import { expect } from "chai";
import type { ClusterStatus } from "../../../src/health/index.js";
import type { KeyInfo } from "../../../src/client/index.js";
import { packageFolder } from "../../../src/base/package.js";
import { previous, previousBuild } from "../../released/releases.js";
import { eventually } from "../../support/eventually.js";
import { Machines } from "../../support/joined-cluster.js";
import { zone, type Knot } from "../../support/knot.js";
import { needs, releasedBuild, slow } from "../../support/needs.js";
import { sayAt } from "../../support/new-nodes.js";
import { procedure } from "../../support/steps.js";

const hosts = ["s1", "n1", "n2", "n3", "client", "aud"];

async function install(machines: Machines): Promise<Knot> {
  await machines.install(hosts);
  await machines.status(/nodes: 3 of 3 work/);
  return await machines.startKnot();
}

describe("a 2-of-3 cluster with Knot's default policy and no backup", function () {
  this.timeout(300_000);
  const step = procedure();
  let machines: Machines, knot: Knot;
  const dnskeys = async (): Promise<string[]> =>
    (await knot.ctl("zone-read", zone, "@", "DNSKEY")).text.match(/DNSKEY .*/g)?.toSorted() ?? [];

  before(async () => {
    machines = new Machines();
    knot = await install(machines);
  });
  after(() => machines.root.close());

  step("signs with the same DNSKEYs after the replacement of a lost machine", async () => {
    const before = await dnskeys();
    expect(before).to.have.length(2);
    expect((await machines.ok("key", "list")).match(/3-of-3/g)).to.have.length(2);
    await machines.stop("n2");
    for (const dir of ["n2", "n2-state"]) await rm(machines.at(dir), { recursive: true });
    const { code, text } = await machines.replace("n2", "n4", ["n1", "n3"]);
    expect(code, text).to.equal(0);
    expect(text).to.include("The change is complete");
    await knot.beginSigning();
    // Fails unless a validator accepts the new signatures.
    await knot.finishSigning();
    expect(await dnskeys()).to.deep.equal(before);
  });

  /** Spoils n3's share of a new RSA key, and returns the output of its repair. */
  async function repair(label: string, spoil: (file: string) => Promise<void>): Promise<string> {
    const keys = machines.at("n3-state", "keys");
    const others = await readdir(keys);
    await machines.ok("key", "generate", "--label", label, "--algorithm", "rsa");
    await spoil(`${keys}/${(await readdir(keys)).find((one) => !others.includes(one))}`);
    const repairing = machines.ok("key", "redeal", label, "--repair", "n3", "--reason", label);
    // The approval of n3 itself must not make it a dealer.
    for (const node of ["n3", "n1", "n4"]) await sayAt(machines.at(node, "node.toml"), label);
    return await repairing;
  }

  needs(slow).using(step)(
    "keeps a damaged share file from a key's first dealing until an administrator runs thsm node erase",
    async () => {
      const text = await repair("damaged", (file) => truncate(file, 20));
      expect(text).to.include("n3").and.include("thsm node erase");
      const files = (): Promise<string[]> => readdir(machines.at("n3-state", "keys"));
      const { keyId } = JSON.parse(
        await machines.ok("--json", "key", "show", "damaged"),
      ) as KeyInfo;
      await machines.ok(
        "node",
        "erase",
        keyId,
        "--yes",
        "--config",
        machines.at("n3", "node.toml"),
      );
      await eventually("the erasure", async () => !(await files()).includes(`${keyId}.share`));
      expect((await files()).filter((file) => file.startsWith(keyId))).to.have.length(1);
    },
  );

  step("repairs a deleted RSA share with one command, and leaves a clean audit log", async () => {
    expect(await repair("deleted", rm)).to.include("no older share is left");
    await machines.stop("n1");
    await machines.ok("sign", "--key", "deleted", "-o", machines.at("signature"), machines.bundle);
    await machines.ok("audit", "verify");
  });
});

needs(slow, releasedBuild(previous.commit)).describe(
  `a lost machine during an upgrade from release ${previous.version}`,
  function () {
    this.timeout(600_000);
    let machines: Machines;
    before(() => void (machines = Object.assign(new Machines(), { build: previousBuild })));
    after(() => machines.root.close());

    it("is replaced, and the surviving nodes, on both releases, reshare the ECDSA keys", async () => {
      const knot = await install(machines);
      await machines.stop("n2");
      machines.build = packageFolder;
      await machines.start("n1");
      await machines.replace("n2", "n4", ["n1", "n3"], "--wait", "0");
      const hasMoved = async (): Promise<boolean> => {
        const { stdout } = await machines.thsm("--json", "status");
        const { margins = [] } = JSON.parse(String(stdout)) as Partial<ClusterStatus>;
        return margins.filter(({ usable }) => usable.join() === "n1,n4,n3").length >= 2;
      };
      await eventually("the new shares", hasMoved, 120_000);
      await knot.beginSigning();
      await knot.finishSigning();
      await machines.ok("audit", "verify");
      machines.build = previousBuild;
      await machines.ok("audit", "verify");
    });
  },
);
