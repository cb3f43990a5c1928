/** @module The active signer dies at each step of both rollovers, and later boots unchanged. A caching resolver is the judge. */
import { expect } from "chai";
import type { TestCluster } from "../../support/dev-cluster.js";
import { needs } from "../../support/needs.js";
import { until } from "../../support/until.js";
import { hour, newerKnot, Reference, rolloverStep, startCluster } from "./reference.js";

const steps = {
  ZSK: ["published", "active", "removed"],
  KSK: ["published", "ready", "submitted", "confirmed", "removed"],
};

needs(newerKnot).describe(
  "a zone with a standby signer stays valid if the active Knot signer dies",
  function () {
    this.timeout(600_000);
    let cluster: TestCluster;
    let dns: Reference;

    before(async () => {
      cluster = await startCluster();
      dns = await Reference.start(cluster);
    });
    beforeEach(async () => {
      dns.forgetUpdates();
      await dns.inStep();
    });
    after(() => cluster?.close());

    for (const role of ["ZSK", "KSK"] as const) {
      it(`after any step of a ${role} rollover, while the standby is up to date`, async () => {
        const [old] = await dns.tags(role);
        for (const step of Object.values(dns.stepsOf(role))) {
          await step();
          await dns.inStep();
          await dns.active.kill();
          await dns.takeOver();
          await bootFormer();
        }
        expect(await dns.tags(role))
          .to.have.length(1)
          .and.not.include(old);
      });

      for (const [last, name] of steps[role].entries()) {
        for (const first of new Set([last, 0])) {
          it(`during a rollover, when the ${role} is ${name} and the standby has missed ${last - first + 1} rollover steps`, async () => {
            for (const [index, step] of Object.values(dns.stepsOf(role))
              .slice(0, last + 1)
              .entries()) {
              if (index === first) await dns.inStep().then(() => dns.standby.kill());
              await step();
            }
            await dns.active.kill();
            await dns.boot(dns.standby);
            const { code, text } = await dns.standby.guide("standby").attempt("Take over");
            if (first === 0) expect(code, text).to.equal(3);
            if (code === 0) dns.active = dns.standby;
            else {
              expect(text).to.include("was refused").and.include("--adopt-keys");
              await dns.judge();
              await dns.takeOver("Take over with outdated keys");
            }
            await finish(role);
            await bootFormer();
          });
        }
      }
    }

    for (const isReboot of [false, true]) {
      it(`after it generates a ZSK but before it transfers the zone, hours before ${isReboot ? "it boots" : "the takeover"}`, async () => {
        await dns.active.shell(
          "knotc zone-xfr-freeze example.com; knotc -b zone-key-rollover example.com zsk",
        );
        await until(
          "the standby has the key",
          async () => (await dns.tags("ZSK", dns.standby)).length === 2,
        );
        await dns.active.kill();
        dns.clock.advanceTo(dns.clock.now + 3 * hour);
        // Until its next round, the service seems to have been silent for these hours.
        await dns.reportOf(dns.standby);
        await dns.judge();
        if (isReboot) await dns.boot(dns.active);
        else await dns.takeOver().then(bootFormer);
        await dns.inStep();
        await dns.wait(60);
        await finish("ZSK");
      });
    }

    async function finish(role: "KSK" | "ZSK"): Promise<void> {
      await dns.update();
      await dns.wait(rolloverStep);
      if (await dns.waitingDs()) await dns.replaceDs();
      if (role === "KSK") await dns.wait(660).then(() => dns.wait(25 * hour + 60));
      else await dns.wait(rolloverStep);
      expect(await dns.tags(role)).to.have.length(1);
    }

    async function bootFormer(): Promise<void> {
      const { length } = await dns.standby.log();
      await dns.boot(dns.standby);
      await dns.inStep();
      await dns.update();
      const log = (await dns.standby.log()).slice(length);
      expect(log).to.include("[example.com.]");
      expect(log).not.to.match(
        /com\.\] .*((XFR|notify), outgoing|next key action|rollover started)/,
      );
    }
  },
);
