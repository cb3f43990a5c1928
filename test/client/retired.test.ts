/** @module A node that is retired in cluster.toml is named by old keys and messages, and nobody waits for it. */
import { expect } from "chai";
import { witnessesOf } from "../../src/cli/auditing/checkpoint.js";
import { provisioner } from "../../src/deployment/nats-permissions.js";
import { planCuts } from "../../src/audit/history/cuts.js";
import { byStream, type HistorySource } from "../../src/audit/history/sources.js";
import { NodeHealth } from "../../src/client/signing/node-health.js";
import type { Cluster } from "../../src/identity/cluster.js";
import { signMessage } from "../../src/streams/wire/envelope.js";
import { provision } from "../../src/streams/layout/provision.js";
import type { Entry } from "../../src/streams/access/read.js";
import { retire, startCluster, testLimits, type TestCluster } from "../support/cluster.js";
import { examples } from "../streams/examples.js";

describe("a retired node", function () {
  this.timeout(60_000);
  let test: TestCluster;
  let cluster: Cluster;
  before(async () => {
    test = await startCluster({ nodes: ["n1", "n2", "n3", "n4"], isBare: true });
    cluster = await retire(test, "n1", "n2");
  });
  after(() => test.stop());

  it("is the last node that a client asks to sign, even before any heartbeat has arrived", async () => {
    const health = new NodeHealth(cluster, await test.connect("alice"));
    for (let i = 0; i < 20; i++) {
      expect(health.rank(["n1", "n3", "n2", "n4"]).slice(0, 2)).to.have.members(["n3", "n4"]);
    }
    expect(health.isGone("n1")).to.equal(true);
    health.close();
  });

  it("is not awaited as a signer of checkpoints", () => {
    expect(witnessesOf(cluster, undefined)).to.equal(2);
  });

  it("does not block the removal of exported entries from the streams", async () => {
    const connection = await test.connect(provisioner);
    await provision(connection, testLimits, ["n3", "n4"], 1);
    const { subject = "", body = {} } = examples["misbehaviour"] ?? {};
    const blame = signMessage(test.key("alice"), "THSM_AUDIT", subject, body);
    const exported: HistorySource = {
      bounds: () => Promise.resolve(byStream(() => ({ first: 1, settled: 1, last: 1 }))),
      async *entries(stream): AsyncGenerator<Entry> {
        const time = "2026-01-01T00:00:00Z";
        if (stream === "THSM_AUDIT") yield { seq: 1, message: { ...blame, seq: 1, time } };
      },
    };
    const cuts = await planCuts(exported, cluster, connection, { keepMs: 0, keepMessages: 0 });
    expect(cuts.find(({ stream }) => stream === "THSM_AUDIT")?.upTo).to.equal(1);
  });
});
