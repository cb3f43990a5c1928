/** @module A confirmation with an invalid proof, with the real cryptography. The simulator has the attacks that lead to one. */
import { expect } from "chai";
import { planRedeal } from "../../src/client/redeal/plan.js";
import { dnskeyNameOf } from "../../src/keys/group-key.js";
import { findFalselyConfirmed, unconfirmedNodes } from "../../src/keys/settlement.js";
import { JointRig, keyId, nodes } from "./joint-rig.js";
import { memoryCluster } from "./memory-cluster.js";

const { cluster } = memoryCluster({});
const everyone = [1, 2, 3];

describe("a node's confirmation of its new share with an invalid proof", () => {
  let rig: JointRig;
  beforeEach(async () => {
    rig = await JointRig.start();
  });
  afterEach(() => rig.close());

  const plannedBase = (): string =>
    planRedeal(cluster, rig.record, { keyId, nodes }, {}).record.dealing.hash;

  /** Generates a key and refreshes it. A copy of n3's identity key confirms the refresh. Returns the first dealing's hash. */
  async function forgeConfirmation(algorithm: "ed25519" | "p256", k: number): Promise<string> {
    await rig.propose(algorithm, k);
    await rig.complete(everyone);
    const { hash } = rig.record.dealing;
    rig.tamper = (body) =>
      body.type === "joint-confirmed" && body.node === "n3" ? { ...body, proof: "AAAA" } : body;
    await rig.complete(everyone.slice(0, k));
    rig.tamper = (body) => body;
    expect(findFalselyConfirmed(rig.record.dealing)).to.deep.equal(["n3"]);
    return hash;
  }

  for (const algorithm of ["ed25519", "p256"] as const) {
    it(`does not prevent a redeal of a ${algorithm} key from the earlier shares if that node lacks the new share`, async () => {
      const proposal = await forgeConfirmation(algorithm, 3);
      const publicKey = dnskeyNameOf(rig.record.proposal);
      const { store, directory } = rig.running.get("n3")!;
      await store.erase(directory.find(keyId)!.binding);
      await rig.restart("n3", {});

      expect(plannedBase()).to.equal(proposal);
      const redeal = await rig.request(nodes, { proposal });
      await rig.complete(everyone, { proposal, redeal });
      expect(rig.record.dealing).to.include({ base: proposal, epoch: 2 });
      expect(unconfirmedNodes(rig.record.dealing)).to.deep.equal([]);
      expect(dnskeyNameOf(rig.record.proposal)).to.equal(publicKey);
    });
  }

  it("allows no redeal from the earlier shares while the other holders reach the threshold", async () => {
    const proposal = await forgeConfirmation("ed25519", 2);
    expect(plannedBase()).to.equal(rig.record.dealing.hash);
    await rig.request(nodes, { proposal });
    expect(rig.bodies.map(({ type }) => type)).not.to.include("redeal-approved");
  });

  // Nodes of release 0.3.0 complete this refresh and erase all earlier shares. A reader that disagreed would lose the key.
  it("does not keep that node from getting a share in the next refresh, even if the node also sends an erasure receipt", async () => {
    await forgeConfirmation("ed25519", 3);
    const { hash: proposal } = rig.record.dealing;
    const receipt = { type: "joint-erased", proposal, party: 3, holds: [] };
    await rig.publish("n3", receipt).catch(() => undefined);
    await rig.complete(everyone);
    expect(rig.record.dealing).to.include({ base: proposal, epoch: 2 });
    expect(rig.shareCounts).to.deep.equal([1, 1, 1]);
  });
});
