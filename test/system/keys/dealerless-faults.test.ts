/** @module Knot has the nodes generate a key while one of them is faulty. */
import { appendFile, readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import type { HsmClient } from "../../../src/client/index.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { Knot, zone } from "../../support/knot.js";
import { spawnNodeWith } from "../../node/harness.js";
import { auditAndClose } from "../../support/final-audit.js";
import { configOf, startServing } from "../../support/new-nodes.js";
import { storedBodies } from "../../support/stored-bodies.js";

describe("a key generation by the nodes, requested by Knot,", function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  let client: HsmClient;

  before(async () => {
    cluster = await TestCluster.start({
      prepare: ({ dir }) => appendFile(join(dir, "client/client.toml"), "\nenrollmentMs = 8000\n"),
    });
    client = await cluster.client();
    await Knot.create(cluster, { kskSize: 0, zskSize: 0, delegations: 1, policy: "" });
  });
  after(async () => {
    await client.close();
    await auditAndClose(cluster);
  });

  const keymgr = () => cluster.run("keymgr", "-c", cluster.path("k/knot.conf"), zone, "generate");
  const attempts = async () =>
    (await storedBodies(cluster, "THSM_KEY", "joint-proposed")).filter((one) => !one["redeal"]);

  /** Judges by the generation's own attempts, because the daemon gives a running node its share soon afterwards. */
  async function expectKeyWithout(nodes: string[], mostAttempts: number): Promise<void> {
    const { length: before } = await attempts();
    const { code, text } = await keymgr();
    expect(code, text + (await cluster.log("pkcs11d"))).to.equal(0);
    const made = (await attempts()).slice(before);
    expect(made.length).to.be.within(1, mostAttempts);
    const newest = (await client.keys("dns")).at(-1)!;
    expect(newest).to.deep.include({ algorithm: "p256", threshold: 3, exposures: [] });
    expect(made.at(-1)).to.deep.include({
      key: newest.keyId,
      dealers: newest.parties.flatMap((node, i) => (nodes.includes(node) ? [] : i + 1)),
    });
  }

  it("succeeds while a node is frozen", async () => {
    const pid = await cluster.pidOf("n2");
    process.kill(pid, "SIGSTOP");
    await expectKeyWithout(["n2"], 2).finally(() => process.kill(pid, "SIGCONT"));
  });

  it("succeeds while a node cannot write its share", async () => {
    const keys = join(cluster.dir, "nodes/n3/data/keys");
    await rename(keys, `${keys}.away`);
    await writeFile(keys, "");
    try {
      await expectKeyWithout(["n3"], 2);
    } finally {
      await rm(keys);
      await rename(`${keys}.away`, keys);
    }
  });

  for (const [what, query, most] of [
    ["sends wrong sub-shares", "", 2],
    ["complains falsely", "?complain", 3],
  ] as const) {
    it(`succeeds while a node ${what}`, async () => {
      await cluster.processes.stop("n4");
      const preload = new URL(`../../keys/wrong-sub-shares.js${query}`, import.meta.url);
      const node = spawnNodeWith(preload, configOf(cluster, "n4"));
      try {
        await node.logged('"serving"');
        await expectKeyWithout(["n4"], most);
      } finally {
        await node.stop();
        await startServing(cluster, "n4");
      }
    });
  }

  it("succeeds with one node down, and with two only if minimumAccepted allows it", async () => {
    const file = join(cluster.dir, "client/client.toml");
    const config = await readFile(file, "utf8");
    const generate = () =>
      cluster.thsm("key", "generate", "--label", "k", "--algorithm", "p256", "--dealerless");
    try {
      await cluster.processes.stop("n1");
      await expectKeyWithout(["n1"], 2);
      await cluster.processes.stop("n5");
      expect((await keymgr()).code).not.to.equal(0);
      expect(await cluster.log("pkcs11d")).to.match(/n1, n5 did not accept.*minimumAccepted/);
      await appendFile(file, "minimumAccepted = 3\n");
      const { code, text } = await generate();
      expect(code, text).to.equal(0);
    } finally {
      await writeFile(file, config);
      await cluster.processes.stop("n5");
      await Promise.all(["n1", "n5"].map((node) => startServing(cluster, node)));
    }
  });
});
