/**
 * @module Knot signs while a key's nodes burn down with their disks, one after the other, until four of the five that there
 * were at the beginning are others. No signature fails, and the zone's keys stay.
 */
import { expect } from "chai";
import { TestCluster } from "../../support/dev-cluster.js";
import { Knot, zone } from "../../support/knot.js";
import { addNodes, approveAll, destroyNode } from "../../support/new-nodes.js";
import { until } from "../../support/until.js";
import { needs, slow } from "../../support/needs.js";

const replacements = [
  ["n2", "n6"],
  ["n4", "n7"],
  ["n1", "n8"],
  ["n3", "n9"],
] as const;

needs(slow).describe("a zone whose nodes are lost and replaced one by one", function () {
  this.timeout(1_800_000);
  let cluster: TestCluster;
  const approving = new AbortController();

  before(async () => {
    cluster = await TestCluster.start();
  });
  after(async () => {
    approving.abort();
    await cluster.close();
  });

  it("stays signed throughout, with the same keys", async () => {
    const knot = await Knot.create(cluster, { kskSize: 1024, zskSize: 1024, delegations: 30 });
    knot.start();
    await knot.finishSigning();
    const keysOf = async (): Promise<string[]> => {
      const { text } = await knot.ctl("zone-read", zone, "@", "DNSKEY");
      return text.match(/DNSKEY .*/g)?.toSorted() ?? [];
    };
    const before = await keysOf();
    expect(before).to.have.length(2);
    const over = new AbortController();
    let signings = 0;
    const signing = (async () => {
      while (!over.signal.aborted) {
        await knot.beginSigning();
        // Fails when knotd has logged a warning or an error, or a validator finds one.
        await knot.finishSigning();
        signings++;
      }
    })();
    const replace = async (): Promise<void> => {
      const fresh = replacements.map(([, next]) => next);
      await addNodes(cluster, fresh);
      void approveAll(cluster, ["n1", "n3", "n5", ...fresh], approving.signal);
      for (const [old, next] of replacements) {
        await destroyNode(cluster, old);
        const { code, text } = await cluster.thsm("key", "move", old, next, "--lost");
        expect(code, text).to.equal(0);
        expect(
          text.match(/the remaining nodes have erased their older shares/g),
          text,
        ).to.have.length(2);
        expect(text).to.match(new RegExp(`lost nodes never erased theirs \\([^)]*${old}`));
        const signed = signings;
        await until("Knot has signed with all of them", () => signings > signed + 1);
      }
    };
    await Promise.all([signing, replace().finally(() => over.abort())]);
    expect(await keysOf()).to.deep.equal(before);
    await knot.stop();
    const { code, text } = await cluster.thsm("audit", "verify");
    expect(code, text).to.equal(0);
    expect(text).to.match(/^0 findings/m);
  });
});
