/**
 * @module Real nodes on three NATS servers, any of which answers their reads. Without asking again when one is
 * behind, half of these keys took longer than 14 s, one in five was not made, and receipts were missing.
 */
import { randomBytes } from "node:crypto";
import { expect } from "chai";
import { connect, type HsmClient } from "../../src/client/index.js";
import { startServing, type NodeProcess } from "../node/harness.js";
import { usualAndNewest } from "../support/nats-servers.js";
import { nodeNames, startCluster, type TestCluster } from "../support/cluster.js";
import { isSlow } from "../support/slow.js";

const keys = isSlow ? 10 : 3;

for (const release of ["usual", "newest"] as const) {
  describe(`on three NATS servers of the ${release} release`, function () {
    this.timeout(240_000);
    let cluster: TestCluster;
    let nodes: NodeProcess[] = [];
    let client: HsmClient;

    before(async () => {
      const binary = release === "usual" ? undefined : usualAndNewest.at(-1);
      cluster = await startCluster({
        copies: 3,
        ...(binary === undefined ? {} : { natsServer: () => binary }),
      });
      nodes = await Promise.all(nodeNames.map(startNode));
      client = await connect({ configFile: await cluster.clientConfig("alice") });
    });
    after(async () => {
      await client.close();
      for (const node of nodes) await node.kill();
      await cluster.stop();
    });

    async function startNode(name: string): Promise<NodeProcess> {
      return await startServing(await cluster.configure(name));
    }

    if (release === "usual")
      it("every key is made, signs at once, and is erased by all nodes", async () => {
        for (let i = 0; i < keys; i++) {
          const { keyId } = await client.generateKey({
            token: "zones",
            label: `${i}`,
            modulusBits: 1024,
          });
          const session = await client.openSession("zones", "three servers");
          const data = Buffer.alloc(32, i);
          await session.sign({ keyId, encoding: "pkcs1v15", hash: "sha256", data });
          await session.close();
          expect((await client.destroyKey(keyId)).pending).to.deep.equal([]);
        }
      });

    // One of 2.9 that comes back makes the others forget what they had acknowledged (docs/operations.md).
    if (release === "newest")
      it("signs on while one of them stands still", async () => {
        const { keyId } = await client.generateKey({
          token: "zones",
          label: "on",
          modulusBits: 1024,
        });
        const session = await client.openSession("zones", "frozen server");
        let longestMs = 0;
        const signFor = async (timeMs: number): Promise<void> => {
          for (const endMs = Date.now() + timeMs; Date.now() < endMs;) {
            const startMs = Date.now();
            const data = randomBytes(32);
            await session.sign({ keyId, encoding: "pkcs1v15", hash: "sha256", data });
            longestMs = Math.max(longestMs, Date.now() - startMs);
          }
        };
        for (const { pid } of cluster.servers.slice(0, isSlow ? 3 : 1)) {
          process.kill(pid, "SIGSTOP");
          await signFor(13_000).finally(() => process.kill(pid, "SIGCONT"));
          // It comes back as the leader that it was, for a moment.
          await signFor(3000);
        }
        await session.close();
        // Another leader is elected after 4 to 9 s.
        expect(longestMs).to.be.below(12_000);
      });
  });
}
