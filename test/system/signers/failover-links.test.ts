/** @module Each link of the two signers is cut, alone and in pairs, while updates arrive and the ZSKs roll all the time. */
import type { TestCluster } from "../../support/dev-cluster.js";
import { needs } from "../../support/needs.js";
import { Provider } from "./provider.js";
import { newerKnot, startCluster } from "./reference.js";
import { Unattended } from "./unattended.js";

const links = [
  ["active", "standby"] as const,
  ...(["active", "standby"] as const).flatMap((signer) =>
    (["NATS", "source", "secondary1", "secondary2"] as const).map(
      (other) => [signer, other] as const,
    ),
  ),
];
type Link = (typeof links)[number];
// The secondaries are alike, so the second one is cut only beside the first.
const faults = links
  .flatMap((one, index) => [[one], ...links.slice(index + 1).map((other) => [one, other])])
  .filter((some) => {
    const ends: string[] = some.map(([, end]) => end);
    return !ends.includes("secondary2") || ends.indexOf("secondary1") === 0;
  });

needs(newerKnot).describe("two signers that nobody attends to keep their zones valid", function () {
  this.timeout(600_000);
  let cluster: TestCluster, dns: Provider, site: Unattended;

  before(async () => {
    cluster = await startCluster();
    dns = new Provider(cluster, { names: ["a"], setupFlags: "--policy zsk-lifetime=25" });
    site = new Unattended(dns);
    await dns.start("a");
  });
  after(async () => {
    await dns?.close();
    await cluster?.close();
  });

  async function cut([signer, other]: Link, isCut: boolean): Promise<void> {
    if (other !== "NATS")
      return dns.cut(site[signer], other === "standby" ? site.standby : other, isCut);
    site.offline.add(site[signer]);
    await dns.freezeDaemon(site[signer], isCut);
  }

  for (const fault of faults) {
    const title = fault.map((link) => link.join("-")).join(" and ");
    it(`without the link ${title}`, async () => {
      await site.begin();
      try {
        for (const link of fault) await cut(link, true);
        await site.endure();
        await site.expectOneRolling();
      } finally {
        for (const link of fault) await cut(link, false);
      }
      // The standby refuses if it has missed a step of the rollover.
      await site.end(title === "active-standby and active-NATS" ? [0, 1] : [0]);
    });
  }
});
