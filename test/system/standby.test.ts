/** @module Two name servers with one token: what a program of one destroys, the other still needs. */
import { createHash } from "node:crypto";
import { join } from "node:path";
import { expect } from "chai";
import { connect, type HsmClient } from "../../src/client/index.js";
import { silentLogger } from "../../src/log.js";
import { run, type Outcome } from "../support/run.js";
import { TestCluster } from "../e2e/cluster.js";
import { approveAll } from "./new-nodes.js";
import { addSecondClient, writeSecondConfig } from "./second-client.js";
import { signText } from "./sign-text.js";
import { until } from "../support/until.js";

const data = createHash("sha256").update("what to sign").digest();

describe("a token of two name servers", function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  let standby: HsmClient;

  before(async () => {
    cluster = await TestCluster.start();
    await cluster.down();
    const at = await addSecondClient(cluster, "dns");
    await writeSecondConfig(cluster, at);
    await cluster.up();
    standby = await connect({ configFile: join(at, "client.toml"), log: silentLogger });
  });
  after(async () => {
    await standby.close();
    await cluster.close();
  });

  /** As knotd of the first one: pkcs11-tool, through module and daemon. */
  const tool = (...parameters: string[]): Promise<Outcome> => {
    const all = ["--module", cluster.module, "--login", "--pin", cluster.pin, ...parameters];
    return run("pkcs11-tool", all, { env: cluster.env });
  };
  const sign = async (keyId: string): Promise<number> => {
    const session = await standby.openSession("dns", "standby");
    try {
      return (await session.sign({ keyId, encoding: "pkcs1v15", hash: "sha256", data })).length;
    } finally {
      await session.close();
    }
  };

  it("has a key that one of them destroyed for the other, until somebody takes it back or it ends", async () => {
    await cluster.thsmJson("key", "generate", "--label", "zsk", "--bits", "1024", "--id", "0a");
    const [key] = await standby.keys("dns");
    const keyId = key?.keyId ?? "";
    const destroyed = await tool("--delete-object", "--type", "privkey", "--id", "0a");
    expect(destroyed.code, destroyed.text).to.equal(0);
    expect((await tool("--list-objects")).text).to.not.include("zsk");
    expect(await sign(keyId)).to.equal(128);
    const listed = await cluster.thsm("key", "list");
    expect(listed.text).to.match(/destroyed by programs of c1; for others until 20.*thsm key keep/);

    const kept = await cluster.thsm("key", "keep", "zsk");
    expect(kept.text).to.include("stays, for c1 too");
    expect((await tool("--list-objects")).text).to.include("zsk");

    // Its end is by the clocks of the nodes, and any client's to see to.
    await standby.letKeyGo(keyId, new Date(Date.now() + 2000));
    expect(await sign(keyId)).to.equal(128);
    await until("the key is destroyed", async () => (await standby.keys("dns")).length === 0);
    const { findings } = await cluster.thsmJson<{ findings: unknown[] }>("audit", "verify");
    expect(findings).to.deep.equal([]);
  });

  it("has new shares of a key only when both follow, and names the one who does not", async () => {
    const approving = new AbortController();
    const wish = { token: "dns", algorithm: "ed25519" } as const;
    const [refreshed, redealt] = [
      await standby.generateKey({ ...wish, label: "refreshed" }),
      await standby.generateKey({ ...wish, label: "redealt" }),
    ];
    const wishes = [{ keyId: redealt.keyId, nodes: redealt.parties, threshold: 3 }];
    const failures = (): Promise<(string | undefined)[]> =>
      Promise.all(
        [
          standby.refreshKeys({ keyIds: [refreshed.keyId] }),
          standby.redealKeys({ wishes, reason: "new shares" }),
        ].map((one) => one.then(([result]) => result?.failure, String)),
      );
    await cluster.processes.stop("pkcs11d");
    for (const text of await failures()) expect(text).to.contain("no answer from c1:");
    const first = await cluster.client();
    try {
      void approveAll(cluster, redealt.parties, approving.signal);
      expect(await failures()).to.deep.equal([undefined, undefined]);
      const session = await first.openSession("dns", "follower");
      for (const key of [refreshed, redealt]) await signText(session, key, "with new shares");
    } finally {
      approving.abort();
      await first.close();
    }
  });
});
