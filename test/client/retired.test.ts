/** @module A node that is retired in cluster.toml is named by old keys and messages, and nobody waits for it. */
import { expect } from "chai";
import { witnessesOf } from "../../src/cli/auditing/checkpoint.js";
import { NodeHealth } from "../../src/client/signing/node-health.js";
import type { Cluster } from "../../src/identity/cluster.js";
import { retire, startCluster, type TestCluster } from "../support/cluster.js";

describe("a retired node", function () {
  this.timeout(60_000);
  let test: TestCluster;
  let cluster: Cluster;
  before(async () => {
    test = await startCluster({ nodes: ["n1", "n2", "n3", "n4"], isBare: true });
    cluster = await retire(test, "n1", "n2");
  });
  after(() => test.stop());

  it("is the last node that a client asks to sign, even before any heartbeat has arrived", async () => {
    const health = new NodeHealth(cluster, await test.connect("alice"));
    for (let i = 0; i < 20; i++) {
      expect(health.rank(["n1", "n3", "n2", "n4"]).slice(0, 2)).to.have.members(["n3", "n4"]);
    }
    expect(health.isGone("n1")).to.equal(true);
    health.close();
  });

  it("is not awaited as a signer of checkpoints", () => {
    expect(witnessesOf(cluster, undefined)).to.equal(2);
  });
});
