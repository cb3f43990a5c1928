/** @module The cluster that release 0.1.0 stored follows the steps of docs/install/older-clusters.md for older clusters. */
import { readFile, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { unpack } from "../../released/releases.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { approveAll } from "../../support/new-nodes.js";
import type { Outcome } from "../../support/run.js";
import { procedure } from "../../support/steps.js";
import { storedBodies } from "../../support/stored-bodies.js";
import { until } from "../../support/until.js";

describe("the upgrade of a stopped 0.1.0 cluster", function () {
  this.timeout(300_000);
  const step = procedure();
  let cluster: TestCluster;

  const succeeds = async (...words: string[]): Promise<void> => {
    const { code, text } = await cluster.thsm(...words);
    expect(code, text).to.equal(0);
  };
  const expectSameSignature = async (): Promise<void> => {
    await succeeds("sign", "--key", "zsk", "-o", cluster.path("sig"), cluster.path("kept/message"));
    expect(await readFile(cluster.path("sig"))).to.deep.equal(
      await readFile(cluster.path("kept/zsk.sig")),
    );
  };

  before(async () => {
    cluster = new TestCluster({ parties: 3, threshold: 2, daemon: false, cheapPin: false });
    await unpack("0.1.0", cluster.root, "cluster/client/cluster.toml");
    await symlink("cluster", cluster.dir);
    await cluster.up();
  });
  after(() => cluster.close());

  step("can enlarge the cluster's streams", async () => {
    await provisionAsToldTo(cluster);
    await expectSameSignature();
  });

  step(
    "allows a key to be reshared without a dealer, once the cluster has turned joint dealings on",
    async () => {
      await succeeds("cluster", "change", "--dir", cluster.dir, "--dealerless");
      await cluster.down();
      await cluster.up();
      const approving = new AbortController();
      await Promise.all([
        approveAll(cluster, ["n1", "n2", "n3"], approving.signal),
        succeeds("key", "redeal", "zsk").finally(() => approving.abort()),
      ]);
      await expectSameSignature();
      expect(await storedBodies(cluster, "THSM_KEY", "redeal-released")).to.deep.equal([]);
      await succeeds("audit", "verify");
    },
  );
});

/** As an administrator does who reads what `thsm provision` says, and nothing else. */
async function provisionAsToldTo(cluster: TestCluster): Promise<void> {
  const file = join(cluster.dir, "nats", "server.conf");
  const config = await readFile(file, "utf8");
  const reloads = async (): Promise<number> =>
    (await cluster.log("nats")).match(/Reloaded server configuration/g)?.length ?? 0;
  const reload = async (text: string): Promise<void> => {
    await writeFile(file, text);
    const before = await reloads();
    const pid = await cluster.processes.find("nats");
    if (pid === undefined) throw new Error("nats-server does not run");
    process.kill(pid, "SIGHUP");
    await until("the server has read it", async () => (await reloads()) > before);
  };
  const provision = (...flags: string[]): Promise<Outcome> =>
    cluster.thsm("provision", "--dir", cluster.dir, ...flags);

  const first = await provision();
  expect(first.code, first.text).to.equal(0);
  expect(first.text).to.include("thsm cluster provision --grow");
  const refused = await provision("--grow");
  const [, calls = ""] =
    /add (".*") to the provisioner's publish permissions/.exec(refused.text) ?? [];
  expect(calls, refused.text).to.include("$JS.API.STREAM.UPDATE.");
  const allowed = `"$JS.API.INFO"\n${calls.replaceAll(", ", "\n")}`;
  await reload(config.replace('"$JS.API.INFO"', () => allowed));
  const grown = await provision("--grow");
  expect(grown.code, grown.text).to.equal(0);
  await reload(config);
  expect((await provision()).text).to.not.include("--grow");
}
