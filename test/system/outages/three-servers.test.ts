/**
 * @module Real nodes on three NATS servers, any of which answers their reads. Without asking again when one is
 * behind, half of these keys took longer than 14 s, one in five was not made, and receipts were missing.
 */
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { jetstreamManager, type ClusterInfo } from "@nats-io/jetstream";
import { expect } from "chai";
import { connect, type HsmClient } from "../../../src/client/index.js";
import { silentLogger } from "../../../src/base/log.js";
import { connectNats } from "../../../src/streams/connection/connection.js";
import { nodeConsumer, sharedConsumerName } from "../../../src/streams/layout/settings.js";
import { streamNames } from "../../../src/streams/wire/subjects.js";
import { startServing, type NodeProcess } from "../../node/harness.js";
import { oldestAndNewest } from "../../support/nats-servers.js";
import { nodeNames, startCluster, type TestCluster } from "../../support/cluster.js";
import { isSlow } from "../../support/slow.js";
import { until } from "../../support/until.js";
import { keepsUp } from "../../../src/streams/layout/replicas.js";

const keys = isSlow ? 10 : 3;

for (const release of ["oldest", "newest"] as const) {
  describe(`a cluster on three NATS servers of the ${release} release`, function () {
    this.timeout(240_000);
    let cluster: TestCluster;
    let nodes: NodeProcess[] = [];
    let client: HsmClient;

    before(async () => {
      const binary = oldestAndNewest.at(release === "oldest" ? 0 : -1)!;
      cluster = await startCluster({ isManaged: true, copies: 3, natsServer: () => binary });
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

    if (release === "oldest")
      it("generates every key, signs with it at once, and erases it on all nodes", async () => {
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

    // One of 2.9 that comes back makes the others forget what they had acknowledged.
    if (release === "newest")
      it("keeps signing while one server is frozen", async () => {
        const { keyId } = await client.generateKey({
          token: "zones",
          label: "on",
          modulusBits: 1024,
        });
        const session = await client.openSession("zones", "frozen server");
        const sign = (): Promise<unknown> =>
          session.sign({ keyId, encoding: "pkcs1v15", hash: "sha256", data: randomBytes(32) });
        /** Signs continuously until `work` is done, and once more after that. Each signature must succeed. */
        const signDuring = async (work: Promise<void>): Promise<void> => {
          const done = work.then(() => true);
          const signing = async (): Promise<void> => {
            do await sign();
            while (!(await Promise.race([done, sleep(20, false)])));
          };
          await Promise.all([done, signing()]);
          await sign();
        };
        for (const [index, { pid }] of cluster.servers.slice(0, isSlow ? 3 : 1).entries()) {
          const name = `test-${index}`;
          const isReplaced = ({ leader = name }: ClusterInfo): boolean => leader !== name;
          const hasCaughtUp = ({ leader, replicas = [] }: ClusterInfo): boolean =>
            leader !== undefined && replicas.every(keepsUp);
          // The server stays frozen until signing has recovered, so recovery cannot depend on its return.
          process.kill(pid, "SIGSTOP");
          await signDuring(untilAllGroups(cluster, index, isReplaced)).finally(() =>
            process.kill(pid, "SIGCONT"),
          );
          // It comes back as the leader that it was, for a moment.
          await signDuring(untilAllGroups(cluster, index, hasCaughtUp));
        }
        await session.close();
      });
  });
}

/** Waits until the Raft group of every stream and consumer meets `condition`. Does not connect to server `avoided`. */
async function untilAllGroups(
  { dir, servers }: TestCluster,
  avoided: number,
  condition: (group: ClusterInfo) => boolean,
): Promise<void> {
  const connection = await connectNats({
    servers: servers.filter((_, index) => index !== avoided).map(({ url }) => url),
    name: "op",
    loginFile: join(dir, "op.nk"),
    log: silentLogger,
    timeoutMs: 60_000,
  });
  // A group without a leader does not answer.
  const manager = await jetstreamManager(connection, { checkAPI: false, timeout: 1000 });
  const { requests, deals } = streamNames;
  const groups = [
    ...Object.values(streamNames).map((stream) => () => manager.streams.info(stream)),
    () => manager.consumers.info(requests, sharedConsumerName),
    ...nodeNames.map((node) => () => manager.consumers.info(deals, nodeConsumer(node))),
  ];
  try {
    for (const ask of groups) {
      await until("the servers agree on a leader", async () => {
        const info = await ask().catch(() => undefined);
        return info?.cluster !== undefined && condition(info.cluster);
      });
    }
  } finally {
    await connection.close();
  }
}
