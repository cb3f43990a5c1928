import { existsSync } from "node:fs";
import { readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { silentLogger } from "../../../src/base/log.js";
import { TestCluster, thsmProgram } from "../../support/dev-cluster.js";
import { run } from "../../support/run.js";
import { until } from "../../support/until.js";

describe("a cluster whose key was refreshed twenty times", function () {
  this.timeout(300_000);
  let cluster: TestCluster;
  before(async () => void (cluster = await TestCluster.start({ parties: 3, threshold: 2 })));
  after(() => cluster.close());

  it("restarts from its snapshot files, signs, and passes the audit of a signature by old shares that the snapshots no longer list", async () => {
    const client = await cluster.client();
    const { keyId } = await client.generateKey({
      token: "dns",
      label: "zsk",
      algorithm: "ed25519",
    });
    const sign = async (signer: typeof client): Promise<void> => {
      const session = await signer.openSession("dns", "test");
      await session.sign({ keyId, encoding: "eddsa", data: Buffer.from("an RRset") });
      await session.close();
    };
    await client.refreshKeys({ keyIds: [keyId] });
    await sign(client);
    await client.refreshKeys({ keyIds: Array.from({ length: 19 }, () => keyId) });
    await client.close();
    const before = await cluster.thsmJson<{ keys: unknown }>("status");

    for (const node of ["n1", "n2", "n3"]) {
      const file = join(cluster.dir, "nodes", node, "data", "keys.snapshot");
      await until(`${node} has a snapshot`, () => existsSync(file));
      await cluster.kill(node);
      await cluster.startNode(node);
    }
    await cluster.kill("pkcs11d");
    await cluster.startDaemon();
    for (const name of ["n1", "n2", "n3", "pkcs11d"]) {
      const hasLoaded = async (): Promise<boolean> =>
        (await cluster.log(name)).includes("snapshot-loaded");
      await until(`${name} starts from its snapshot`, hasLoaded);
    }

    // After a replay of so many events, status would have saved a snapshot of its own.
    for (const config of ["client/client.toml", "nodes/n1/node.toml"]) {
      const cache = cluster.path("empty-cache");
      await rm(join(cluster.dir, "client/status.c1.snapshot"), { force: true });
      const env = { ...cluster.env, XDG_CACHE_HOME: cache };
      const status = ["--json", "--config", join(cluster.dir, config), "status"];
      const { stdout } = await run(process.execPath, [thsmProgram, ...status], { env });
      expect(JSON.parse(String(stdout)).keys, config).to.deep.equal(before.keys);
      const files = await readdir(cluster.dir, { recursive: true });
      const cached = await readdir(cache, { recursive: true }).catch(() => []);
      expect([...files, ...cached].join(), config).to.not.match(/status\.(c1|n1)\./);
    }

    const events: unknown[] = [];
    const info = ({ event }: { event?: unknown }): number => events.push(event);
    const again = await cluster.client({ ...silentLogger, info });
    await sign(again);
    expect(events).to.include("snapshot-loaded");
    const [refreshed] = await again.refreshKeys({ keyIds: [keyId] });
    await again.close();
    expect(refreshed).to.deep.equal({ keyId, epoch: 21, pending: [], unconfirmed: [] });
    expect((await cluster.thsmJson<{ keys: unknown }>("status")).keys).to.deep.equal(before.keys);
    const { code, text } = await cluster.thsm("audit", "verify");
    expect(code, text).to.equal(0);
  });
});
