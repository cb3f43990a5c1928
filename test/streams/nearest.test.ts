/** @module A member uses the nearest NATS server. */
import { join } from "node:path";
import { expect } from "chai";
import { silentLogger } from "../../src/base/log.js";
import { connectNats, isConnected } from "../../src/streams/connection/connection.js";
import { SearchSchedule } from "../../src/streams/connection/nearest.js";
import { startCluster } from "../support/cluster.js";
import { eventually } from "../support/eventually.js";
import { Gate } from "../support/gate.js";
import { VirtualClock } from "../support/virtual-clock.js";

describe("the nearest NATS server", function () {
  this.timeout(180_000);
  const clock = new VirtualClock();

  it("is chosen when a member connects, and again when the latencies change", async () => {
    const cluster = await startCluster({ nodes: ["n1", "n2"], isBare: true });
    const gates = await Promise.all([0, 1, 2].map(() => Gate.open(cluster.server.url)));
    const makeNear = (near: number): void => {
      for (const [index, gate] of gates.entries()) gate.delayMs = index === near ? 0 : 400;
    };
    makeNear(1);
    const servers = gates.map(({ url }) => url);
    const options = {
      servers,
      name: "alice",
      loginFile: join(cluster.dir, "alice.nk"),
      log: silentLogger,
    };
    const connections = await Promise.all([1, 2, 3, 4].map(() => connectNats(options)));
    const areAt = (index: number): boolean =>
      connections.every(
        (one) => isConnected(one) && `nats://${one.getServer()}` === servers[index],
      );
    try {
      expect(areAt(1)).to.equal(true);
      makeNear(2);
      await eventually("the move", () => areAt(2), 120_000);
    } finally {
      await Promise.all(connections.map((one) => one.close()));
      for (const gate of gates) gate.close();
      await cluster.stop();
    }
  });

  it("is searched for at growing intervals, and never while the current server answers some pings quickly", async () => {
    clock.install();
    const [distant, busy] = [new SearchSchedule(), new SearchSchedule()];
    const searches = [];
    for (let second = 1; second <= 300; second++) {
      await clock.advance(1000);
      if (distant.isDueAfter(50)) searches.push(second);
      expect(busy.isDueAfter(second % 10 === 0 ? 1 : 50)).to.equal(false);
    }
    expect(searches).to.deep.equal([10, 40, 100, 220]);
  });
});
