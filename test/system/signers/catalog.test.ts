/** @module Zones come and go, keys roll, and each signer dies once. Nobody acts, and a caching resolver is the judge. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import type { TestCluster } from "../../support/dev-cluster.js";
import { needs, slow } from "../../support/needs.js";
import { procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";
import { dig } from "../ceremony/resolver.js";
import { Provider, type SignerRole } from "./provider.js";
import { newerKnot, startCluster } from "./reference.js";

needs(newerKnot).describe("a catalog's zones on the two signers of the manual", function () {
  this.timeout(900_000);
  const step = procedure();
  let cluster: TestCluster;
  let dns: Provider;
  let formerKsk: string[];

  before(async () => {
    cluster = await startCluster();
    dns = new Provider(cluster, { names: ["a", "b", "new", "foreign"] });
  });
  after(async () => {
    await dns?.close();
    await cluster?.close();
  });

  async function expectQuiet(): Promise<string[]> {
    const { status, pages } = await dns.status();
    expect(pages).to.deep.equal([]);
    return status.findings.map(({ code }) => code);
  }

  /** Nothing may page from the death until the takeover. */
  async function expectTakeover(dead: SignerRole, standby: SignerRole): Promise<void> {
    await dns.inStep();
    await expectQuiet();
    await dns.kill(dead);
    await dns.update();
    // The standby's next report shows its service that NATS has not heard the other signer for long enough.
    await sleep(9000);
    expect(await expectQuiet()).to.include("signer-down");
    const first = await dns.reportOf(standby, ({ tookOverMs }) => tookOverMs !== undefined);
    expect(first.standsIn).to.equal(true);
    await until("the secondaries have the update", () => dns.hasAllUpdates());
    expect(await expectQuiet()).to.include("signer-replaced");
  }

  step("do not fail on a new signer that awaits its keys", async () => {
    await dns.prepare("a", "b");
    const { status } = await dns.status();
    expect(status.zones?.map(({ state }) => state)).to.deep.equal(["pending", "pending"]);
  });

  step("are signed, published and watched", async () => {
    await dns.activate();
    await dns.expectUpdates();
    const { status, pages } = await dns.status();
    expect(pages).to.deep.equal([]);
    expect(
      status.zones?.map(({ zone, role, state }) => `${zone} ${role} ${state}`),
    ).to.have.members(
      ["a", "b"].flatMap((name) => [`${name}.com active valid`, `${name}.com standby valid`]),
    );
    expect(await dns.servers.signer1.log()).not.to.include("configuration reloaded");
  });

  step("get their own keys when they are added, unless the parent has a DS record", async () => {
    await dns.resolver.delegate(`1 13 2 ${"00".repeat(32)}`, "foreign");
    await dns.add("new", "foreign");
    await dns.delegate("new");
    expect(await dns.tags("new", "KSK"))
      .to.have.length(1)
      .and.not.deep.equal(await dns.tags("a", "KSK"));
    const { zones } = await dns.reportOf("signer1");
    expect(zones.find(({ zone }) => zone === "foreign.com.")?.problem).to.include(
      "the parent has a DS record",
    );
    expect(zones.filter(({ rollovers }) => rollovers === "automatic")).to.have.length(3);
    expect(await dns.servers.signer1.shell("keymgr foreign.com list")).to.equal("");
    await dns.resolver.delegate("", "foreign");
    await dns.delegate("foreign");
    await dns.expectUpdates();
  });

  step("lose no reload that Knot has dropped during the service's transaction", async () => {
    const { signer1 } = dns.servers;
    // Knot never gets a signal for this change, which is the same as a dropped one.
    await signer1.shell(
      String.raw`knotc reload; printf 'server:\n  nsid: saved\n' >>/etc/knot/knot.conf`,
    );
    await dns.remove("foreign");
    await until("Knot has the change", async () =>
      (await signer1.shell("knotc conf-read server")).includes("saved"),
    );
    await dns.expectUpdates();
  });

  step("stay valid when the active signer dies during a ZSK rollover", async () => {
    formerKsk = await dns.tags("b", "KSK");
    const [old] = await dns.tags("a", "ZSK");
    await dns.inStep();
    await dns.servers.signer1.shell("knotc -b zone-key-rollover a.com zsk");
    await until("the new ZSK is published", async () => (await dns.tags("a", "ZSK")).length === 2);
    // The steps take seconds here. If the signer died just after one, the standby would rightly refuse.
    await dns.servers.signer1.guide("setup").follow("Pause the rollovers");
    await expectTakeover("signer1", "signer2");
    await until("the old ZSK has left", async () => !(await dns.tags("a", "ZSK")).includes(old!));
    await dns.expectUpdates();
  });

  step(
    "get their former keys and the source's data when they return, while one signer is dead",
    async () => {
      const served = await dig(dns.servers.secondary1.port, "b.com NSEC");
      expect(served).to.match(/NSEC\s+u0-/);
      await dns.remove("b");
      await dns.reportOf("signer2", ({ zones }) => zones.length === 2);
      await expectQuiet();
      await dns.add("b");
      await dns.untilSecure("b");
      expect(await dns.tags("b", "KSK")).to.deep.equal(formerKsk);
      expect(await dig(dns.servers.secondary1.port, "b.com NSEC")).to.match(/NSEC\s+b\.com\./);
      await dns.expectUpdates();
    },
  );

  // The gate has the death during a ZSK rollover, and life.test.ts the KSK rollover.
  needs(slow).using(step)(
    "stay valid when the other signer dies during a KSK rollover",
    async () => {
      await dns.boot("signer1");
      await dns.servers.signer1.guide("setup").follow("Resume the rollovers");
      await dns.inStep();
      expect(await dns.activeRoles()).to.deep.equal(["signer2"]);
      await dns.servers.signer2.shell("knotc -b zone-key-rollover b.com ksk");
      await dns.reportOf("signer2", ({ zones }) => zones.some(({ awaitedDs }) => awaitedDs));
      await expectTakeover("signer2", "signer1");
      await dns.delegate("b");
      await until(
        "the old KSK has left",
        async () => !(await dns.tags("b", "KSK")).includes(formerKsk[0]!),
      );
      await dns.expectUpdates();
    },
  );

  needs(slow).using(step)(
    "get new keys as the manual says, if theirs were destroyed before they return",
    async () => {
      const [old] = await dns.tags("new", "KSK");
      await dns.remove("new");
      await dns.resolver.delegate("", "new");
      await dns.reportOf("signer1", ({ zones }) => zones.length === 2);
      const ids = await dns.servers.signer1.shell(
        "keymgr -D /var/lib/knot/keys new.com list | cut -d ' ' -f 1",
      );
      for (const id of ids.split("\n"))
        expect(
          (await cluster.pkcs11Tool("--delete-object", "--type", "privkey", "--id", id)).code,
        ).to.equal(0);
      await dns.add("new");
      await dns.reportOf("signer1", ({ zones }) =>
        zones.some(({ problem }) => problem?.includes("this returning zone")),
      );
      for (const id of ids.split("\n"))
        await dns.servers.signer1.attempt(`keymgr new.com delete ${id}`);
      await dns.delegate("new");
      expect(await dns.tags("new", "KSK"))
        .to.have.length(1)
        .and.not.include(old);
      await dns.expectUpdates();
    },
  );
});
