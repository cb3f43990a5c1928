/** @module The automatic takeover meets deaths during rollovers, a hung Knot, an outage of the cluster, an old disk and cut links, and keeps its time. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import type { TestCluster } from "../../support/dev-cluster.js";
import { needs } from "../../support/needs.js";
import { until } from "../../support/until.js";
import { Provider, type Options } from "./provider.js";
import { newerKnot, startCluster } from "./reference.js";
import { Unattended } from "./unattended.js";

let cluster: TestCluster, dns: Provider, site: Unattended;

/** Gives the suite its own cluster and signers. */
function onTwoSigners(options: Options): void {
  before(async () => {
    cluster = await startCluster();
    dns = new Provider(cluster, options);
    site = new Unattended(dns);
    await dns.start(...options.names);
  });
  after(async () => {
    await dns?.close();
    await cluster?.close();
  });
}

needs(newerKnot).describe("two signers that nobody attends to", function () {
  this.timeout(600_000);
  onTwoSigners({ names: ["a", "b"] });
  beforeEach(() => site.begin());

  const keys = (): Promise<string> => dns.servers[site.active].shell("keymgr a.com list -e");
  const hasTakenOver = async (): Promise<boolean> =>
    (await site.takeovers()) > 0 && (await dns.hasAllUpdates());

  async function killActive(): Promise<void> {
    site.offline.add(site.active);
    await dns.kill(site.active);
  }

  async function roll(role: "KSK" | "ZSK"): Promise<string> {
    const [old] = await dns.tags("a", role);
    await dns.servers[site.active].shell(`knotc -b zone-key-rollover a.com ${role.toLowerCase()}`);
    await until("the new key is published", async () => (await dns.tags("a", role)).length === 2);
    return old!;
  }

  const untilReady = (): Promise<unknown> =>
    until("the KSK waits for the parent", async () => {
      const reports = await Promise.all(
        (await dns.activeRoles()).map((one) => dns.lastReport(one)),
      );
      return reports.some((report) => report?.zones.some(({ awaitedDs }) => awaitedDs));
    });
  const untilTimer = (old: string, timer: string): Promise<void> =>
    until(timer, async () => new RegExp(`tag=0*${old} .* ${timer}=[1-9]`).test(await keys()));
  const steps: Record<string, ["KSK" | "ZSK", (old: string) => Promise<unknown>]> = {
    "the ZSK is published": ["ZSK", async () => undefined],
    "the ZSK is active": ["ZSK", (old) => untilTimer(old, "retire")],
    "the old ZSK is removed": ["ZSK", (old) => untilTimer(old, "remove")],
    "the KSK is published": ["KSK", async () => undefined],
    "the KSK is ready": ["KSK", untilReady],
    "the DS record is confirmed": [
      "KSK",
      (old) =>
        untilReady()
          .then(() => dns.delegate("a"))
          .then(() => untilTimer(old, "retire-active")),
    ],
  };
  for (const [title, [role, reach]] of Object.entries(steps)) {
    it(`keep the zones valid if the active signer dies when ${title}`, async () => {
      const old = await roll(role);
      await reach(old);
      // The steps take seconds here. If the signer died just after the next one, the standby would rightly refuse.
      const guide = dns.servers[site.active].guide("setup");
      await guide.follow("Pause the rollovers");
      await dns.inStep();
      await killActive();
      await site.endure(hasTakenOver);
      if (/KSK is/.test(title)) await untilReady().then(() => dns.delegate("a"));
      await until("the old key has left", async () => !(await dns.tags("a", role)).includes(old));
      await dns.boot(site.active);
      await guide.follow("Resume the rollovers");
      await site.end([1]);
    });
  }

  async function expectPage(text: string): Promise<void> {
    await site.endure(async () => (await dns.lastReport(site.standby))?.refusal !== undefined);
    await site.report();
    expect(
      (await dns.status()).pages.filter((one) => one.startsWith("takeover-refused")).join(),
    ).to.include(text);
  }

  it("page with the command if the standby has missed a change of keys", async () => {
    await dns.kill(site.standby);
    const old = await roll("ZSK");
    await until("the old key has left", async () => !(await dns.tags("a", "ZSK")).includes(old));
    await killActive();
    await dns.boot(site.standby);
    await expectPage("run this there: thsm knot takeover --adopt-keys");
    await dns.boot(site.active);
    await site.end([0]);
  });

  it("take over from a Knot that hangs, and only once an hour", async () => {
    const first = site.standby;
    const { knotd } = dns.servers[site.active];
    knotd!.kill("SIGSTOP");
    await site.endure(hasTakenOver);
    await site.expectOneRolling();
    knotd!.kill("SIGCONT");
    await site.end([1]);
    await dns.servers[site.active].shell("thsm knot takeover");
    await dns.inStep();
    await site.report();
    await killActive();
    await expectPage("run this there: thsm knot takeover");
    expect((await dns.lastReport(first))?.problems.join()).to.include("within the last hour");
    await dns.boot(site.active);
    await site.end([1]);
  });

  it("take over from a stopped Knot on a healthy host, without a page", async () => {
    await dns.servers[site.active].kill();
    await site.endure(hasTakenOver);
    await site.report();
    const { pages, status } = await dns.status();
    expect(pages).to.deep.equal([]);
    expect(status.findings.map(({ code }) => code)).to.include("signer-replaced");
    await dns.boot(site.active);
    await site.end([1]);
  });

  it("take over only after the cluster has returned", async () => {
    for (const node of ["n1", "n2"]) await cluster.kill(node);
    await site.endure();
    expect(await site.takeovers()).to.equal(0);
    await killActive();
    await expectPage("thsm knot takeover");
    expect((await dns.lastReport(site.standby))?.problems.join()).to.include("cannot sign");
    for (const node of ["n1", "n2"]) await cluster.startNode(node);
    await site.endure(hasTakenOver);
    await dns.boot(site.active);
    await site.end([1]);
  });

  it("keep the zones valid if the former signer returns with a disk from before a rollover", async () => {
    const [former, disk] = [dns.servers[site.active], cluster.path("disk.tar")];
    await former.kill();
    await former.shell(`tar -C /var/lib/knot -Scf ${disk} .`);
    await dns.boot(site.active);
    await dns.inStep();
    const old = await roll("ZSK");
    await until("the old key has left", async () => !(await dns.tags("a", "ZSK")).includes(old));
    await dns.inStep();
    await killActive();
    await site.endure(hasTakenOver);
    await former.shell(`rm -r /var/lib/knot/*; tar -C /var/lib/knot -xf ${disk}`);
    await dns.boot(site.active);
    await site.end([1]);
    expect(await dns.activeRoles()).to.deep.equal([site.standby]);
  });

  it("name a catalog that they cannot transfer", async () => {
    dns.cut(site.standby, "source");
    await dns.reportOf(site.standby, ({ problems }) =>
      problems.join().includes("cannot transfer catalog.invalid"),
    );
    dns.cut(site.standby, "source", false);
    await site.end([0]);
  });

  it("do not take over after the runbook has turned that off", async () => {
    await dns.servers[site.standby].guide("standby").follow("Turn the automatic takeover off");
    await killActive();
    await site.endure();
    expect((await dns.status()).pages.join()).to.include("daemon-away");
    await dns.boot(site.active);
    await dns.servers[site.standby].shell(
      "sed -i s/thsm-no-takeover/thsm-takeover/ /etc/knot/*.conf; knotc reload",
    );
    await site.end([0]);
  });
});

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

// Each link is cut, alone and in pairs, while updates arrive and the ZSKs roll all the time.
needs(newerKnot).describe("two signers that nobody attends to keep their zones valid", function () {
  this.timeout(600_000);
  onTwoSigners({ names: ["a"], setupFlags: "--policy zsk-lifetime=25" });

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

const [minuteMs, reportMs] = [60_000, 80_000];

needs(newerKnot).describe("ten zones on two signers with default settings", function () {
  this.timeout(20 * minuteMs);
  onTwoSigners({ names: Array.from({ length: 10 }, (_, index) => `z${index}`), watchFlags: "" });

  it("get updates again within eight minutes of a death, and nothing pages", async () => {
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
