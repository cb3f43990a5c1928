/** @module P-384 keys in the largest cluster. */
import { expect } from "chai";
import { TestCluster } from "../../support/dev-cluster.js";
import { needs, slow } from "../../support/needs.js";
import { auditAndClose } from "../../support/final-audit.js";
import { signText } from "../../support/sign-text.js";

needs(slow).describe("a P-384 key that needs all of nine nodes", function () {
  this.timeout(600_000);
  let cluster: TestCluster;
  before(async () => {
    cluster = await TestCluster.start({ parties: 9, threshold: 9, daemon: false });
  });
  after("leaves a clean history", () => auditAndClose(cluster));

  it("stays within the message size limits when it is generated, is refreshed and signs full batches", async () => {
    const client = await cluster.client();
    try {
      const key = await client.generateKey({
        token: "dns",
        label: "nine",
        algorithm: "p384",
        isDealerless: true,
      });
      expect(key.mayBeStolen).to.equal(4);
      const [result] = await client.refreshKeys({ keyIds: [key.keyId] });
      expect(result).to.deep.include({ epoch: 1, unconfirmed: [] });
      const session = await client.openSession("dns", "batches");
      await Promise.all(Array.from({ length: 200 }, (_, i) => signText(session, key, `${i}`)));
    } finally {
      await client.close();
    }
  });
});
