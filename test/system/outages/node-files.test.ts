/** @module Nodes whose files an administrator or a power cut has damaged. */
import { existsSync } from "node:fs";
import { readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import type { HsmClient } from "../../../src/client/index.js";
import { segmentPath } from "../../../src/streams/files/journal-segments.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { procedure } from "../../support/steps.js";
import { waitForNode } from "../../../src/procedures/dev/cluster.js";

describe("a cluster with damaged files", function () {
  this.timeout(180_000);
  const step = procedure();
  let cluster: TestCluster, client: HsmClient, keyId: string;
  const file = (node: string, name: string): string =>
    join(cluster.dir, "nodes", node, "data", name);

  before(async () => {
    cluster = await TestCluster.start({ daemon: false });
    client = await cluster.client();
    ({ keyId } = await client.generateKey({ token: "dns", label: "ksk", algorithm: "ed25519" }));
  });
  after(async () => {
    await client.close();
    await cluster.close();
  });

  async function expectSigning(): Promise<void> {
    const session = await client.openSession("dns", "test");
    await session.sign({ keyId, encoding: "eddsa", data: Buffer.from("an RRset") });
    await session.close();
    const { code, text } = await cluster.thsm("audit", "verify");
    expect(code, text).to.equal(0);
  }

  step(
    "signs after most nodes have lost the marker file of their data directory and their oldest journal file",
    async () => {
      for (const node of ["n1", "n2", "n3"]) {
        await cluster.kill(node);
        const journal = file(node, "journal");
        const [, ...later] = (await readFile(segmentPath(journal, 1), "utf8")).split("\n");
        await writeFile(segmentPath(journal, 2), later.join("\n"), { mode: 0o600 });
        await rm(segmentPath(journal, 1));
        await writeFile(file(node, "published"), "");
        await cluster.startNode(node);
        await waitForNode(cluster.dir, node);
        expect(await cluster.log(node)).to.include("marker-lost");
      }
      await expectSigning();
    },
  );

  step(
    "gets no advice from thsm doctor to replace a stopped node that has lost only its marker file and oldest journal file",
    async () => {
      await cluster.processes.stop("n1");
      const { text } = await cluster.thsm("doctor", join(cluster.dir, "nodes/n1"));
      expect(text).to.include("node n1 is not running").and.not.include("NODE_DATA");
      await cluster.startNode("n1");
      await waitForNode(cluster.dir, "n1");
    },
  );

  step("generates keys without a node that has lost its secret", async () => {
    await rm(file("n5", "secret"));
    for (const algorithm of ["ed25519", "p256", "rsa"] as const) {
      const size = algorithm === "rsa" ? { modulusBits: 1024 } : {};
      const key = await client.generateKey({ token: "dns", label: algorithm, algorithm, ...size });
      const hasShare = (node: string): boolean => existsSync(file(node, `keys/${key.keyId}.share`));
      expect(key.parties.filter(hasShare), algorithm).to.deep.equal(["n1", "n2", "n3", "n4"]);
    }
    await expectSigning();
  });
});
