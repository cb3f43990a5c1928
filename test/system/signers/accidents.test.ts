/** @module Mistakes and failures around the two signers, and the procedures that the zone's life leaves out. */
import { expect } from "chai";
import type { TestCluster } from "../../support/dev-cluster.js";
import { needs } from "../../support/needs.js";
import { until } from "../../support/until.js";
import { hour, newerKnot, Reference, rolloverStep, startCluster } from "./reference.js";
import type { Server } from "./server.js";

const steps = {
  ZSK: ["published", "active", "removed"],
  KSK: ["published", "ready", "submitted", "confirmed", "removed"],
};

needs(newerKnot).describe("an active and a standby Knot signer", function () {
  this.timeout(600_000);
  let cluster: TestCluster;

  before(async () => (cluster = await startCluster()));
  after(() => cluster?.close());

  describe("in an accident", () => {
    let dns: Reference;

    beforeEach(async () => {
      dns = await Reference.start(cluster);
      await dns.inStep();
    });
    afterEach(() => dns?.close());

    it("allow a takeover while a DNS server is unreachable only if the operator names that server", async () => {
      const { source, secondary2 } = dns.servers;
      await Promise.all([dns.active, source, secondary2].map((server) => server.kill()));
      expect(await refusal(""))
        .to.include("--without source")
        .and.include("--without secondary2");
      expect(await refusal("--without secondary1 --without secondary2")).to.include(
        "no secondary answers",
      );
      await dns.standby.shell("thsm knot takeover --without source --without secondary2");
      dns.active = dns.standby;
      for (const server of [source, secondary2]) await server.start();
      await dns.update();
    });

    it("refuse a takeover by a signer that is configured to boot as active, or that ignores updates from the unsigned zone's source", async () => {
      await dns.standby.shell("sed -i 's/manual: on/manual: off/' /etc/knot/knot.conf");
      expect(await refusal("")).to.include("needs manual: on");
      await dns.standby.shell(
        "sed -i 's/manual: off/manual: on/' /etc/knot/knot.conf; keymgr example.com master-serial 500",
      );
      expect(await refusal("")).to.include("zone-retransfer");
      await dns.standby.shell("knotc -b zone-retransfer example.com");
      expect(await dns.standby.shell("thsm knot takeover --dry-run")).to.include(
        "can take over 1 zone",
      );
      expect((await dns.reportOf(dns.standby)).zones[0]).to.include({ role: "standby" });
    });

    it("keep the formerly active signer passive if it boots while the newly active signer is down", async () => {
      await dns.active.kill();
      await dns.takeOver();
      await dns.active.kill();
      await dns.boot(dns.standby);
      expect(await dns.standby.shell("knotc conf-read"))
        .to.include(".manual = on")
        .and.not.include("notify = secondaries");
      await dns.takeOver();
      await dns.boot(dns.standby);
      await dns.inStep();
      expect((await dns.reportOf(dns.standby)).zones[0]).to.include({ role: "standby" });
    });

    it("repair a lost KASP database, and a disk that was restored from before a rollover", async () => {
      const { active } = dns;
      await active.kill();
      await active.shell("cp -a /var/lib/knot snapshot; rm -r /var/lib/knot/keys");
      await dns.boot(active);
      await dns.update();
      await dns.roll("ZSK");
      await dns.inStep();
      const tags = await dns.tags("ZSK");
      await active.kill();
      await active.shell("rm -r /var/lib/knot/*; cp -a snapshot/* /var/lib/knot");
      await dns.servers.source.kill();
      await dns.boot(active);
      await problem(active, "older data");
      await dns.judge();
      await dns.servers.source.start();
      await dns.inStep();
      await dns.update();
      for (const signer of [active, dns.standby])
        expect(await dns.tags("ZSK", signer)).to.deep.equal(tags);
    });

    it("fetch the source's updates after Knot has loaded its journal with a rebuilt KASP database", async () => {
      const { active, servers } = dns;
      await Promise.all([active.kill(), servers.source.kill()]);
      await active.shell("rm -r /var/lib/knot/keys");
      await dns.boot(active);
      await until(
        "Knot has loaded the journal",
        async () => (await active.attempt("knotc -b zone-reload example.com")).code === 0,
      );
      await servers.source.start();
      await dns.update();
      await dns.inStep();
    });

    it("report why a lost KASP database cannot be rebuilt", async () => {
      const { active } = dns;
      await active.kill();
      await active.shell(
        `cd /var/lib/knot; rm -r keys; sed -Ei 's/"id":"[0-9a-f]{8}/"id":"00000000/' thsm/state.json`,
      );
      await dns.boot(active);
      await problem(active, "the import of key");
    });

    it("resume signing from the secondaries' zone data and the token's keys after both signers lose their disks", async () => {
      await dns.follow("knot", "Roll the KSK");
      for (const signer of [dns.active, dns.standby]) {
        await signer.kill();
        await signer.shell("rm -r /var/lib/knot/*");
      }
      for (const signer of [dns.active, dns.standby]) await dns.boot(signer);
      expect(await refusal("")).to.include("has no keys");
      await dns.takeOver("Take over with outdated keys");
      await dns.inStep();
    });

    it("destroy no key and repeat no signature when the standby copies the active signer's state", async () => {
      const { active, standby } = dns;
      const spare = "keymgr example.com generate publish=0 active=0";
      const [soa, own, shared] = [
        await dns.soaAt(standby),
        await standby.shell(spare),
        await active.shell(spare),
      ];
      await until("the standby has replaced its key", async () => {
        const list = await standby.shell("keymgr example.com list");
        return list.includes(shared) && !list.includes(own);
      });
      await dns.inStep();
      expect(await dns.soaAt(standby)).to.equal(soa);
      expect((await standby.attempt("keymgr example.com trash-list")).text).not.to.include(own);
      await standby.shell(
        `keymgr $(grep ${own} /var/lib/knot/thsm/replaced-keys.log | cut -d ' ' -f 4-)`,
      );
    });

    it("postpone a rollover while a secondary gets no transfers, and report that secondary", async () => {
      const { active, servers, clock } = dns;
      await servers.secondary2.shell("knotc -b zone-freeze example.com");
      await active.shell("knotc -b zone-key-rollover example.com zsk");
      await problem(active, "secondary2 stays at serial");
      for (let hours = 0; hours < 3; hours++) {
        clock.advanceTo(clock.now + hour);
        await problem(active, "secondary2 stays at serial");
      }
      expect(await active.shell("keymgr example.com list")).not.to.include("retire=");
      expect((await active.attempt("thsm doctor /etc/knot/knot.conf")).text).to.include(
        "a secondary does not follow",
      );
      await servers.secondary2.shell("knotc -b zone-thaw example.com");
      await dns.update();
      await dns.wait(rolloverStep);
      await dns.wait(rolloverStep);
      expect(await dns.tags("ZSK")).to.have.length(1);
    });

    it("accept a new zone, and abort the Knot transaction that a killed takeover has left open", async () => {
      await dns.servers.source.shell(
        "cd /var/lib/knot; sed s/example/other/g example.com.zone >other.com.zone",
      );
      for (const server of [dns.servers.source, dns.standby, ...dns.secondaries, dns.active])
        await server.shell("echo '  - domain: other.com' >>/etc/knot/knot.conf; knotc reload");
      await dns.inStep();
      await dns.standby.stopWatch();
      expect((await dns.standby.attempt("thsm knot status")).text).to.include("is not running");
      await dns.standby.shell(
        "knotc -b zone-begin example.com; printf 'zone-abort example.com.' >/var/lib/knot/thsm/transaction",
      );
      dns.standby.startWatch();
      await dns.takeOver();
      await dns.inStep();
      expect((await dns.reportOf(dns.active)).zones.map(({ role }) => role)).to.deep.equal([
        "active",
        "active",
      ]);
    });

    it("allow a takeover at each step of an algorithm rollover", async () => {
      const [old] = await dns.tags("KSK");
      for (const signer of [dns.active, dns.standby])
        await signer.guide("knot", { ed25519: "ecdsap384sha384" }).follow("Change the algorithm");
      await dns.inStep();
      for (const seconds of [0, rolloverStep, rolloverStep, 660, 25 * hour + 60, rolloverStep]) {
        await dns.wait(seconds);
        await dns.inStep();
        await dns.takeOver();
        if (await dns.waitingDs()) await dns.replaceDs();
      }
      expect(await dns.tags("KSK"))
        .to.have.length(1)
        .and.not.include(old);
    });

    it("allow a takeover that publishes an unrelated ZSK only with --force, and the zone validates again after the TTL", async () => {
      await dns.active.kill();
      await dns.standby
        .shell(`keymgr example.com set ${(await dns.tags("ZSK")).join()} retire=+0 remove=+0
      keymgr example.com generate`);
      expect(await refusal("")).to.include("which the DNSKEY RRset of this signer lacks");
      await dns.standby.shell("thsm knot takeover --force example.com");
      dns.active = dns.standby;
      await dns.wait(rolloverStep);
    });

    it("allow a takeover although the active signer's last list of keys names a key that was destroyed in the token", async () => {
      const { active, standby } = dns;
      await standby.stopWatch();
      const id = await active.shell("keymgr example.com generate publish=0 active=0");
      await problem(active, "the standby has not confirmed");
      await active.shell("knotc -b zone-reload even.signer.invalid");
      await standby.shell("knotc -b zone-refresh even.signer.invalid");
      await active.kill();
      const key = (await (await cluster.client()).keys("dns")).find(
        (one) => Buffer.from(one.id).toString("hex") === id,
      );
      await standby.shell(`thsm key destroy --force ${key?.keyId}`);
      standby.startWatch();
      await problem(standby, "from the token failed");
      await dns.takeOver();
    });

    it("allow a takeover while the unsigned zone changes constantly, without signing the whole zone again", async () => {
      const signers = [dns.active, dns.standby];
      const work = { isDone: false };
      const updates = async (): Promise<void> => {
        while (!work.isDone) {
          await dns.register();
          await dns.servers.source.shell("knotc -b zone-notify example.com");
        }
      };
      const takeovers = async (): Promise<void> => {
        for (const signer of signers.toReversed())
          await signer.guide("standby").follow("Take over");
      };
      await Promise.all([updates(), takeovers().finally(() => (work.isDone = true))]);
      await dns.check();
      for (const signer of signers)
        expect(await signer.log()).not.to.match(/blocked zone update|refresh.*fallback to AXFR/);
    });

    it("can be set up from a single signer with a zone file", async () => {
      const { active, standby } = dns;
      await active.shell("knotc -b zone-backup example.com +backupdir $PWD/kept +keysonly");
      await Promise.all([active.kill(), standby.kill()]);
      await standby.shell("rm -r /var/lib/knot/*");
      const serial = Number(
        / SOA \S+\. \S+ (\d+)/.exec(await dns.soaAt(dns.servers.secondary1))?.[1],
      );
      await active.shell(`cp /etc/knot/knot.conf reference.conf
      rm -r /var/lib/knot/*; cp -r kept/keys /var/lib/knot`);
      const single = active.guide("knot", {
        "hostmaster 1": `hostmaster ${serial}`,
      });
      await active.guide("handwritten").follow("Configure a single signer");
      await single.follow("Create a zone");
      await active.start();
      await active.shell("knotc -b zone-reload example.com");
      await active.kill();
      await active.shell("cp reference.conf /etc/knot/knot.conf");
      await dns.boot(active);
      await active.guide("standby").follow("Take over");
      await dns.boot(standby);
      await dns.inStep();
      await dns.update();
    });

    async function refusal(flags: string): Promise<string> {
      const { code, text } = await dns.standby.attempt(`thsm knot takeover ${flags}`);
      expect(code, text).to.equal(3);
      expect(text).to.include("was refused");
      return text;
    }

    async function problem(signer: Server, text: string): Promise<void> {
      await dns.reportOf(signer, ({ zones }) => zones[0]?.problem?.includes(text) === true);
    }
  });

  // The dead signer later boots unchanged.
  describe("keep the zone valid if the active signer dies", () => {
    let dns: Reference;

    before(async () => {
      dns = await Reference.start(cluster);
    });
    beforeEach(async () => {
      dns.forgetUpdates();
      await dns.inStep();
    });
    after(() => dns?.close());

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
  });
});
