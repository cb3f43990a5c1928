/** @module Where a real node's memory has its elliptic shares: only in locked pages while in use, and nowhere afterwards. */
import { randomBytes } from "node:crypto";
import { mkdtemp, readdir, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { connect, type HsmClient, type KeyInfo } from "../../../src/client/index.js";
import { KeyStore } from "../../../src/node/vault/key-store.js";
import { splitBytes } from "../../../src/scheme/math/bytes.js";
import { keyAlgorithms } from "../../../src/scheme/types.js";
import { StreamReader } from "../../../src/streams/access/read.js";
import { startServing, type NodeProcess } from "../../node/harness.js";
import { startCluster, type TestCluster } from "../../support/cluster.js";
import { findInMemory } from "../../support/process-memory.js";
import { custodianOf } from "../../../src/keys/custodians/custodian-key.js";
import { needs, root } from "../../support/needs.js";

const names = ["n1", "n2", "n3"];

for (const isJoint of [false, true]) {
  // Nodes let only root read their memory.
  needs(root).describe(
    `a node's memory, with keys made by ${isJoint ? "the nodes" : "a dealer"}`,
    function () {
      this.timeout(180_000);
      let cluster: TestCluster;
      let nodes: NodeProcess[] = [];
      let client: HsmClient;
      let directory: string;
      let custodians: readonly { name: string; key: string }[];

      before(async function () {
        directory = await mkdtemp(join(tmpdir(), "thsm-backups-"));
        custodians = await Promise.all(
          ["a", "b", "c"].map((name) => custodianOf(name, randomBytes(32))),
        );
        const listed = custodians.map(({ name, key }) => `{ name = "${name}", key = "${key}" }`);
        const keys = [`custodians = [${listed.join(", ")}]`];
        cluster = await startCluster({
          isManaged: true,
          nodes: names,
          ...(isJoint ? { keys } : {}),
        });
        nodes = await Promise.all(
          names.map(async (name) => startServing(await cluster.configure(name))),
        );
        client = await connect({ configFile: await cluster.clientConfig("eve") });
      });
      after(async () => {
        if (nodes.length === 0) return;
        await client.close();
        for (const node of nodes) await node.kill();
        await cluster.stop();
        await rm(directory, { recursive: true });
      });

      /** The parts of n1's current share. With the node's secret, its file is as good as the share. */
      async function secretsOf({ keyId: key, algorithm }: KeyInfo, epoch: number) {
        const data = join(cluster.dir, "data-n1");
        const store = await KeyStore.inspect(data);
        const reader = new StreamReader(await cluster.connect("aud"));
        const last = (await reader.state("THSM_KEY"))?.last ?? 0;
        for await (const entry of reader.replay("THSM_KEY", 1, last)) {
          if (!("message" in entry)) continue;
          const share = await store
            .load({ key, epoch, party: 1, proposal: entry.message.hash })
            .catch(() => undefined);
          if (share === undefined) continue;
          const end = 6 + (algorithm === "p384" ? 48 : 32);
          const parts = [share.subarray(6, end), ...splitBytes(share.subarray(end), 32)];
          const name = (await readdir(join(data, "keys"))).find((one) => one.startsWith(key)) ?? "";
          const file = (await readFile(join(data, "keys", name))).subarray(36 + 6, 36 + end);
          return { plain: Object.fromEntries(parts.entries()), file };
        }
        throw new Error("no share opens");
      }

      /** Single inputs are signed on the main thread, and large batches on the workers. */
      async function sign({ keyId, algorithm }: KeyInfo): Promise<void> {
        const session = await client.openSession("other", "test");
        const encoding = algorithm === "ed25519" ? "eddsa" : "ecdsa";
        const one = () => session.sign({ keyId, encoding, data: randomBytes(32) });
        await one();
        await Promise.all(Array.from({ length: 200 }, one));
        await session.close();
      }

      const search = (secrets: Record<string, Uint8Array>) =>
        findInMemory(nodes[0]?.child.pid ?? 0, secrets);

      for (const algorithm of keyAlgorithms.filter((one) => one !== "rsa")) {
        it(`has ${algorithm} shares only in locked pages, and no copy after a refresh or a destruction`, async () => {
          const key = await client.generateKey({
            token: "other",
            label: algorithm,
            algorithm,
            backup: {
              custodians: custodians.map((one) => ({ name: one.name, key: one.key })),
              directory,
            },
          });
          const refresh = async () => (await client.refreshKeys({ keyIds: [key.keyId] }))[0];
          const destroy = () => client.destroyKey(key.keyId, { waitMs: 60_000 });
          const canRefresh = isJoint || algorithm === "ed25519";
          for (const [epoch, erase] of (canRefresh ? [refresh, destroy] : [destroy]).entries()) {
            const { plain, file } = await secretsOf(key, epoch);
            await sign(key);
            const inUse = search(plain);
            expect(inUse.map(({ name }) => name)).to.include.members(Object.keys(plain));
            expect(
              inUse.filter(({ isLocked }) => !isLocked),
              `epoch ${epoch} in use`,
            ).to.deep.equal([]);
            expect(await erase()).to.deep.include({ pending: [] });
            expect(search({ ...plain, file }), `epoch ${epoch} erased`).to.deep.equal([]);
          }
        });
      }
    },
  );
}
