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
    servers: readonly string[] = ["a", "b", "c"],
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

  it("does not consider a node late while the request is being stored", () => {
    expect(healthAfter([400]).responseTimeoutMs).to.equal(400 + 250);
  });

  it("keeps asking the near node while its requests are in transit", () => {
    expect(healthAfter([100]).rank([far, near])).to.deep.equal([near, far]);
  });

  it("does not mistake load, an outage or a slow single server for network latency", () => {
    for (const health of [
      healthAfter([100, 100, 3]),
      healthAfter([8000]),
      healthAfter([100], ["a"]),
    ]) {
      expect(health.rank([near, far])).to.deep.equal([far, near]);
      expect(health.responseTimeoutMs).to.be.below(260);
    }
  });
});
