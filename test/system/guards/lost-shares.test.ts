/** @module A guarded key gets new shares after a loss, with its approvers and on real nodes. */
import { readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import type { HsmClient, KeyInfo, MoveTerms } from "../../../src/client/index.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { failure } from "../../support/errors.js";
import { auditOf } from "../../support/history.js";
import { needs, slow } from "../../support/needs.js";
import { addNodes, approveAll, destroyNode, startServing } from "../../support/new-nodes.js";
import { approved, currentKey, guardKey, holdCeremony } from "./guarded-key.js";

needs(slow).describe("a guarded key on three nodes", function () {
  this.timeout(600_000);
  let cluster: TestCluster, client: HsmClient, approving: AbortController;

  beforeEach(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2, daemon: false });
    client = await cluster.client();
    approving = new AbortController();
  });
  afterEach(async () => {
    approving.abort();
    await client.close();
    await cluster.close();
  });

  async function generate(algorithm: "p256" | "ed25519"): Promise<KeyInfo> {
    const key = await client.generateKey({ token: "dns", label: "ksk", algorithm });
    return await guardKey(cluster, client, key, { delay: 1 });
  }

  async function expectMove(key: KeyInfo, terms: MoveTerms): Promise<void> {
    void approveAll(cluster, ["n1", "n2"], approving.signal);
    await failure(client.redealKeys({ wishes: [terms], reason: "" }), "ERR_REFUSED_BY_POLICY");
    const move = approved((await client.draftMove(terms))!);
    expect(await client.submitStatement(move, { waitMs: 120_000 })).to.not.have.property("awaits");
    const moved = await currentKey(client, key);
    expect(moved).to.deep.include({ parties: terms.nodes, epoch: key.epoch + 1 });
    await holdCeremony(client, moved);
    expect((await auditOf(cluster)).codes).to.deep.equal([]);
  }

  it("gets new shares after a node is lost, even as an ECDSA key", async () => {
    const key = await generate("p256");
    await destroyNode(cluster, "n3");
    await addNodes(cluster, ["n4"], ["n3"]);
    await client.close();
    client = await cluster.client();
    await expectMove(key, { keyId: key.keyId, nodes: ["n1", "n2", "n4"] });
  });

  it("can be repaired after one node has lost its share", async () => {
    const key = await generate("ed25519");
    await cluster.kill("n3");
    const keys = join(cluster.dir, "nodes", "n3", "data", "keys");
    for (const file of await readdir(keys)) await rm(join(keys, file));
    await startServing(cluster, "n3");
    await expectMove(key, { keyId: key.keyId, nodes: key.parties, repair: ["n3"] });
  });
});
