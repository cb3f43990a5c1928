/** @module The single signer of docs/guides/knot.md and its service, with a caching resolver as the judge. */
import { expect } from "chai";
import { compile } from "../../support/compile.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { rejection } from "../../support/errors.js";
import { need, needs, slow } from "../../support/needs.js";
import { until } from "../../support/until.js";
import { isInstalled, type Program } from "../ceremony/site.js";
import { hour } from "../ceremony/watched-zone.js";
import { dsCheck, ServedZone } from "./served-zone.js";

/** One step of a rollover with the guide's policy, and a margin. */
const rolloverStep = 2 * hour + 60;
/** The DS record's TTL, `parent-delay` and a margin. */
const dsWait = (24 + 8 * 24) * hour + 60;

describe("a zone behind a secondary and a caching resolver", function () {
  this.timeout(600_000);
  let cluster: TestCluster;
  let zone: ServedZone;

  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2 });
    await compile("test/system/ceremony/clock.c", cluster.path("clock.so"), ["-shared", "-fPIC"]);
  });
  afterEach(() => zone?.active.stop());
  after(() => cluster?.close());

  describe("with the installed Knot", () => procedures("Knot"));
  needs(slow, need(isInstalled("Knot 3.4"), "bin/setup --with-knot")).describe(
    "with Knot 3.4",
    () => procedures("Knot 3.4"),
  );

  function procedures(program: Program): void {
    beforeEach(async () => {
      zone = await ServedZone.start(cluster, program);
    });

    // In the gate, life/zone.test.ts and signers/life.test.ts roll both keys.
    needs(slow).it("stays valid through a KSK rollover", () => rollKsk());

    needs(slow).it(
      "becomes bogus if the new KSK is confirmed to Knot before the DS TTL has passed",
      async () => {
        const confirm = (): Promise<string> =>
          zone.active.shell("knotc -b zone-ksk-submitted example.com");
        expect((await rejection(rollKsk(confirm), Error)).message).to.include("status: SERVFAIL");
      },
    );

    needs(slow).it("keeps a retired ZSK for the zone's longest TTL", async () => {
      await zone.active.shell(`knotc zone-begin example.com
        knotc zone-set example.com long 86400 TXT cached
        knotc zone-commit example.com`);
      await zone.active.guide("knot").follow("Roll the ZSK");
      await zone.check();
      for (const seconds of [rolloverStep, 24 * hour]) await zone.wait(seconds);
      expect(await zone.tags("ZSK")).to.have.length(2);
      await zone.wait(rolloverStep);
      expect(await zone.tags("ZSK")).to.have.length(1);
    });

    // The gate has the outage during a rollover, below.
    needs(slow).it("is signed again after an outage, and keeps its valid signatures", async () => {
      const { active, clock } = zone;
      const rrsigOf = (name: string): Promise<string> =>
        active.shell(`knotc zone-read example.com ${name} RRSIG`);
      await zone.wait(72 * hour);
      await zone.update();
      const [due, valid] = [await rrsigOf("www"), await rrsigOf("update0")];
      const { length } = await active.log();
      const logs = (pattern: RegExp): Promise<void> =>
        until(
          `Knot logs ${pattern}`,
          async () => pattern.test((await active.log()).slice(length)),
          400_000,
        );
      await cluster.kill("n1");
      try {
        clock.advanceTo(clock.now + 97 * hour);
        await logs(/'re-sign' failed([^]*?zone-status){2}/);
      } finally {
        await cluster.startNode("n1");
      }
      // Knot itself would wait for an hour.
      clock.advanceTo(clock.now + 300);
      await logs(/zone-keys-load[^]*successfully signed/);
      await active.settle();
      expect(await rrsigOf("www")).not.to.equal(due);
      expect(await rrsigOf("update0")).to.equal(valid);
      await zone.check();
    });

    it("gets a parent-delay that covers any TTL, also in a setup with a shorter one", async () => {
      const { active } = zone;
      const delay = (): Promise<string> =>
        active.shell("knotc conf-read 'submission[parent].parent-delay'");
      expect(await delay()).to.match(/ 691200$/);
      await active.shell(
        "sed -i 's/parent-delay: .*/parent-delay: 1h/' /etc/knot/thsm.conf; knotc reload",
      );
      for (let i = 0; i < 2; i++) await active.round();
      expect(await delay()).to.match(/ 691200$/);
      await active.stop();
      await active.start();
      expect((await active.round()).problems.join()).to.include("needs parent-delay");
    });

    it("keeps its updates and its SOA serial when Knot is restored from a backup", async () => {
      const { active } = zone;
      await zone.update();
      await active.guide("knot").follow("Back up a single signer");
      await active.stop();
      await active.shell(`cd /var/lib/knot; rm -rf keys journal timers thsm *.zone
        sed -i s/thsm-automatic/thsm-paused/ /etc/knot/thsm.conf`);
      await active.start();
      await active.guide("knot").follow("Restore a single signer");
      await active.guide("setup").follow("Resume the rollovers");
      await active.settle();
      await zone.update();
      expect((await active.guide("knot").attempt("Restore a single signer")).code).to.equal(1);
    });

    it("keeps the old ZSK for a whole wait after an outage in its rollover", async () => {
      const { active, clock } = zone;
      const [old] = await zone.tags("ZSK");
      await active.guide("knot").follow("Roll the ZSK");
      await zone.check();
      const signer = async (): Promise<string | undefined> =>
        / RRSIG A(?: \d+){5} (\d+)/.exec(
          await active.shell("knotc zone-read example.com www"),
        )?.[1];
      await cluster.kill("n1");
      try {
        // Knot switches to the new ZSK in its database, and its wait for the old signatures then ends.
        for (const seconds of [rolloverStep, hour, hour, hour]) {
          clock.advanceTo(clock.now + seconds);
          await active.settle();
          await active.round();
        }
        expect(await signer(), "the signer during the outage").to.equal(old);
      } finally {
        await cluster.startNode("n1");
      }
      clock.advanceTo(clock.now + 300);
      await until("the new ZSK signs", async () => (await signer()) !== old, 120_000);
      await zone.check();
      expect(await zone.tags("ZSK"))
        .to.have.length(2)
        .and.include(old);
      await zone.wait(rolloverStep);
      expect(await zone.tags("ZSK"))
        .to.have.length(1)
        .and.not.include(old);
    });

    it("gets no keys after the loss of Knot's database until the parent's DS record is gone", async () => {
      const { active } = zone;
      const keys = (): Promise<string> => active.shell("keymgr example.com list");
      for (const lost of ["keys", "keys journal timers thsm"]) {
        await active.stop();
        await active.shell(`cd /var/lib/knot; rm -rf ${lost}`);
        await active.start();
        await active.round();
        await active.shell("knotc -b zone-reload example.com || :");
        expect((await active.round()).zones[0], lost).to.include({ rollovers: "paused" });
        expect(await keys(), lost).to.equal("");
      }
      await zone.delegate("");
      await active.settle();
      expect(await keys()).to.include("KSK");
    });

    needs(slow).it("stays valid while its algorithm changes", async () => {
      const { active } = zone;
      const flags = { "--parent": "--policy algorithm=ecdsap384sha384 --parent" };
      await active.guide("knot", flags).follow("Configure");
      await active.shell("knotc reload");
      for (const seconds of [0, rolloverStep, rolloverStep]) await zone.wait(seconds);
      await zone.replaceDs();
      for (const seconds of [dsCheck, dsWait, rolloverStep]) await zone.wait(seconds);
      const algorithms = await active.shell("knotc zone-read example.com @ DNSKEY");
      expect(algorithms.match(/(?<=DNSKEY 25\d 3 )\d+/g)).to.deep.equal(["14", "14"]);
    });

    needs(slow).it("stays valid while it leaves the cluster, and then rolls its ZSK", async () => {
      const { active } = zone;
      const follow = async (title: string): Promise<void> => {
        await active.guide("move").follow(title);
        await zone.check();
      };
      const dsIn = (command: string): Promise<string> =>
        active.shell(`${command} | sed 's/.* DS //'`);
      const old = await dsIn("keymgr example.com ds");
      await follow("Stop automatic rollovers");
      await follow("Publish the new keys");
      const ds = await dsIn("cat new-ksk.ds");
      await zone.delegate(`${old}\n${ds}`);
      await zone.wait(25 * hour);
      await follow("Switch to the new keys");
      await zone.wait(rolloverStep);
      await zone.delegate(ds);
      await follow("Remove the old keys");
      await zone.wait(31 * 24 * hour);
      expect(await zone.tags("ZSK")).to.have.length(2);
      expect(await active.shell("ls /var/lib/knot/keys/keys | wc -l")).to.equal("3");
    });

    needs(slow).it("stays valid while its KSK goes offline", async () => {
      const { active } = zone;
      const flags = { "--parent": "--policy zone-max-ttl=1h --parent" };
      await active.guide("knot", flags).follow("Configure");
      await active.guide("existing-zones").follow("Prepare Knot");
      await active.shell(
        "keymgr -c /etc/knot.offline/knot.conf example.com sign-ksr q1.ksr >q1.skr",
      );
      await active.guide("existing-zones").follow("Switch Knot");
      await active.guide("knot").follow("Configure");
      await active.shell("knotc reload");
      await zone.wait(8 * 24 * hour);
      expect(await active.shell("keymgr example.com list")).not.to.include("KSK");
      expect((await active.round()).zones[0]).to.include({ rollovers: "manual" });
    });
  }

  async function rollKsk(afterChange?: () => Promise<unknown>): Promise<void> {
    const [old] = await zone.tags("KSK");
    await zone.active.guide("knot").follow("Roll the KSK");
    await zone.check();
    // The resolver fetches the old DS record just before the parent replaces it.
    await zone.wait(25 * hour);
    await zone.replaceDs();
    await afterChange?.();
    for (const seconds of [dsCheck, rolloverStep, 23 * hour + 60]) await zone.wait(seconds);
    expect(await zone.tags("KSK"), "after the TTL alone").to.include(old);
    await zone.wait(dsWait - 24 * hour);
    expect(await zone.tags("KSK"))
      .to.have.length(1)
      .and.not.include(old);
    expect(await zone.active.shell("keymgr example.com list"), "the undeleted keys").to.include(
      ` ${old} KSK`,
    );
  }
});
