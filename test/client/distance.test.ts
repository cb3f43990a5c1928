/** @module How a client treats the nodes when storing a request takes round trips between sites. */
import { expect } from "chai";
import type { Subscription } from "nats";
import { NodeHealth } from "../../src/client/signing/node-health.js";
import type { Cluster } from "../../src/identity/cluster.js";
import { HistoryBuilder } from "../audit/history.js";

describe("a client on a high-latency link", () => {
  const { nodes } = new HistoryBuilder().cluster;
  const [near = "", far = ""] = nodes.map(({ name }) => name);

  function healthAfter(
    storeMs: readonly number[],
    servers: readonly string[] = ["tls://a:4222", "tls://b:4222", "tls://c:4222"],
  ): NodeHealth {
    const subscription = { unsubscribe: () => undefined } as Subscription;
    const health = new NodeHealth(
      { nodes, servers } as Cluster,
      { subscribe: () => subscription },
      () => 0,
    );
    health.close();
    for (let i = 0; i < 40; i++) {
      health.stored(storeMs[i % storeMs.length] ?? 0);
      health.answered(near, 1, 10);
      health.answered(far, 1, 60);
      health.contributed(10);
    }
    health.asked(near, 16);
    return health;
  }

  it("adds the time that NATS needs to store a request to its timeout for a node's answer", () => {
    expect(healthAfter([400]).responseTimeoutMs).to.equal(400 + 250);
  });

  it("takes the nodes for local only if every NATS server has a loopback address", () => {
    const local = ["nats://127.0.0.2:4222", "tls://localhost:4222", "nats://[::1]:4222"];
    expect(healthAfter([1], local).distance.isLocal).to.equal(true);
    expect(healthAfter([1], [...local, "tls://a:4222"]).distance.isLocal).to.equal(false);
  });

  it("ranks a near node above a far node although requests to the near node are still in transit", () => {
    expect(healthAfter([100]).rank([far, near])).to.deep.equal([near, far]);
  });

  it("does not mistake load, an outage or a slow single server for network latency", () => {
    for (const health of [
      healthAfter([100, 100, 3]),
      healthAfter([8000]),
      healthAfter([100], ["tls://a:4222"]),
    ]) {
      expect(health.rank([near, far])).to.deep.equal([far, near]);
      expect(health.responseTimeoutMs).to.be.below(260);
    }
  });
});
