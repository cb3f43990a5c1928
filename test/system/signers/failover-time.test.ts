/** @module How long updates stop after the active signer's death, with the service's default settings and the timer's pace of reports. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import type { TestCluster } from "../../support/dev-cluster.js";
import { needs } from "../../support/needs.js";
import { Provider } from "./provider.js";
import { newerKnot, startCluster } from "./reference.js";

const names = Array.from({ length: 10 }, (_, index) => `z${index}`);
const [minuteMs, reportMs] = [60_000, 80_000];

needs(newerKnot).describe("ten zones on two signers with default settings", function () {
  this.timeout(20 * minuteMs);
  let cluster: TestCluster, dns: Provider;
  after(async () => {
    await dns?.close();
    await cluster?.close();
  });

  it("get updates again within eight minutes of a death, and nothing pages", async () => {
    cluster = await startCluster();
    dns = new Provider(cluster, { names, watchFlags: "" });
    await dns.start(...names);
    await dns.status();
    await dns.kill("signer1");
    const diedMs = Date.now();
    await dns.update();
    // The last report before the five minutes have passed is the latest possible.
    for (let dueMs = diedMs + 55_000; !(await dns.hasAllUpdates()); await sleep(1000)) {
      expect(Date.now() - diedMs).to.be.below(8 * minuteMs);
      if (Date.now() < dueMs) continue;
      dueMs += reportMs;
      expect((await dns.status()).pages).to.deep.equal([]);
    }
    expect(Date.now() - diedMs).to.be.above(5 * minuteMs);
    await dns.expectUpdates();
  });
});
