/** @module The KSK rollover, an outage and a restore of the single signer in docs/guides/knot.md, with a caching resolver as the judge. */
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

    it("stays valid through a KSK rollover", () => rollKsk());

    needs(slow).it(
      "becomes bogus if the new KSK is confirmed to Knot before the DS TTL has passed",
      async () => {
        const confirm = (): Promise<string> =>
          zone.active.shell("knotc -b zone-ksk-submitted example.com");
        expect((await rejection(rollKsk(confirm), Error)).message).to.include("status: SERVFAIL");
      },
    );

    it("keeps a retired ZSK for the zone's longest TTL", async () => {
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

    it("is signed again after an outage, and keeps its valid signatures", async () => {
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
      const watch = active.watch();
      try {
        await logs(/zone-status[^]*zone-status/);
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
      } finally {
        watch.kill();
      }
      expect(await rrsigOf("www")).not.to.equal(due);
      expect(await rrsigOf("update0")).to.equal(valid);
      await zone.check();
    });

    it("keeps its updates and its SOA serial when Knot is restored from a backup", async () => {
      const { active } = zone;
      await zone.update();
      await active.guide("knot").follow("Back up a single signer");
      await active.stop();
      await active.shell(`cd /var/lib/knot; rm -rf keys journal timers *.zone
        sed -i '/id: threshold/a\\    manual: on' /etc/knot/knot.conf`);
      await active.start();
      await active.guide("knot").follow("Restore a single signer");
      await active.settle();
      await zone.update();
      expect((await active.guide("knot").attempt("Restore a single signer")).code).to.equal(1);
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
    expect(await zone.tags("KSK"))
      .to.have.length(1)
      .and.not.include(old);
    expect(await zone.active.shell("keymgr example.com list"), "the undeleted keys").to.include(
      ` ${old} KSK`,
    );
  }
});
