/** @module One zone through the manual's procedures, from a shadow signer to an emergency rollover. A caching resolver is the judge. */
import { expect } from "chai";
import type { TestCluster } from "../../support/dev-cluster.js";
import { rejection } from "../../support/errors.js";
import { needs, slow } from "../../support/needs.js";
import { runsAll } from "../../support/slow.js";
import { procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";
import { dig } from "../ceremony/resolver.js";
import type { Changes } from "../ceremony/site.js";
import { OnCall } from "./on-call.js";
import { hour, newerKnot, Reference, startCluster } from "./reference.js";
import type { Server } from "./server.js";

const emergency = "../repair/emergency-rollover";

needs(newerKnot).describe(
  "a zone on the manual's setup of an active and a standby Knot signer",
  function () {
    this.timeout(600_000);
    let cluster: TestCluster;
    let dns: Reference;

    before(async () => (cluster = await startCluster()));
    after(() => cluster?.close());

    describe("as a caching resolver sees it", () => {
      const step = procedure();
      after(() => dns?.close());
      // The checks double the cost of this test.
      let onCall: OnCall | undefined;
      before(() => (runsAll ? (onCall = new OnCall(cluster)).start() : undefined));
      after(() => onCall?.pager.close());

      step(
        "stays valid while the new signers sign in parallel, and the old signer still serves the zone",
        async () => {
          await startShadow();
          dns.onValid = async () => await onCall?.expectQuiet(dns);
          const { signer1 } = dns.servers;
          const compare = (): Promise<string> =>
            signer1.guide("shadow").follow("Compare the zones");
          await dns.register();
          await signer1.shell("knotc -b zone-refresh example.com");
          expect((await rejection(compare(), Error)).message).to.match(/> update0\.example/);
          await dns.check();
          expect(await compare()).to.include("valid, and the same data");
          expect(await refusal(signer1)).to.include("which this signer does not know");
        },
      );

      step("stays valid when it switches to the cluster's keys", async () => {
        await switchOver();
        await dns.boot(dns.standby);
        await dns.inStep();
        expect(await dns.tags("ZSK", dns.standby)).to.have.length(2);
        await dns.follow("shadow", "Remove the old keys");
        await dns.resolver.delegate(await newDs());
        await setRollovers("Resume");
        expect(await dns.tags("ZSK")).to.have.length(1);
      });

      step("stays valid through rollovers of the ZSK and the KSK", async () => {
        await dns.roll("ZSK");
        const awaited: Record<string, string | undefined> = {};
        let ds = "";
        await dns.roll("KSK", async (name) => {
          if (name === "ready") ds = `example.com. DS ${await dns.waitingDs()}`;
          awaited[name] = (await dns.reportOf(dns.active)).zones[0]?.awaitedDs;
        });
        expect(awaited["ready"]?.toLowerCase()).to.equal(ds.trim().toLowerCase());
        for (const name of ["published", "confirmed", "removed"])
          expect(awaited[name], name).to.equal(undefined);
        await dns.inStep();
        const query = `kdig -y $(head -n 1 /etc/knot/secondaries.tsig | cut -c 3-) @127.0.0.1 +time=20 example.com`;
        expect(await dns.standby.shell(`${query} SOA -p ${dns.standby.port}`)).to.include(
          "NOERROR",
        );
        expect((await dns.standby.attempt(`${query} AXFR -p ${dns.standby.port}`)).text).to.match(
          /NOTAUTH|BADKEY/,
        );
        expect(await dns.standby.guide("standby").follow("Check the signers")).to.match(
          /\. +standby/,
        );
      });

      step(
        "stays valid when the standby takes over from a dead signer, and then rolls the ZSK",
        async () => {
          await dns.active.kill();
          await dns.register();
          await dns.takeOver();
          await dns.roll("ZSK");
        },
      );

      step("stays valid when the active signer reboots while the standby is down", async () => {
        await dns.active.kill();
        await dns.register();
        await dns.boot(dns.active);
        await dns.check();
      });

      step("stays valid when the formerly active signer boots and takes over again", async () => {
        const { length } = await dns.standby.log();
        await dns.boot(dns.standby);
        await dns.inStep();
        await dns.update();
        expect((await dns.standby.log()).slice(length)).not.to.match(
          // An AXFR would empty the journal.
          /com\.\] (.*(XFR|notify), outgoing|AXFR, incoming)/,
        );
        await dns.takeOver();
        await dns.inStep();
        expect((await dns.reportOf(dns.standby)).zones[0]).to.include({ role: "standby" });
      });

      step("can have both its keys replaced in an emergency, during a rollover", async () => {
        await dns.follow("knot", "Roll the ZSK");
        const old = [...(await dns.tags("ZSK")), ...(await dns.tags("KSK"))];
        await setRollovers("Pause");
        await dns.follow(emergency, "Add a new ZSK");
        await dns.follow(emergency, "Remove the old keys");
        await replaceKsk();
        await setRollovers("Resume");
        for (const server of [dns.servers.secondary1, dns.standby]) {
          const tags = [...(await dns.tags("ZSK", server)), ...(await dns.tags("KSK", server))];
          expect(tags).to.have.length(2);
          expect(tags.filter((tag) => old.includes(tag))).to.deep.equal([]);
        }
      });

      step("keeps its last good version on the secondaries if one RRSIG is damaged", async () => {
        const { active, secondaries, servers } = dns;
        const good = await dns.soaAt(servers.secondary1);
        // A faulty signer stands in for the active one, and sends its next zone.
        await dns.configureSecondaries({ "192.0.2.11": `127.0.0.1@${servers.old.port}` });
        await servers.old.kill();
        await active.shell(
          `knotc -b zone-sign example.com; knotc -b zone-flush example.com +outdir ${cluster.root}`,
        );
        await servers.old
          .shell(`rm -r /var/lib/knot/*; sed -i '/master:/d; /dnssec-/d' /etc/knot/knot.conf
        awk '$1 ~ /^www/ && $3 == "RRSIG" && $4 == "A" { $NF = "AAAAAAAA" substr($NF, 9) } 1' \\
          ${cluster.path("example.com.zone")} >/var/lib/knot/example.com.zone`);
        await servers.old.start();
        await servers.old.shell("knotc -b zone-reload example.com");
        for (const secondary of secondaries) {
          await secondary.attempt("knotc -b zone-refresh example.com");
          expect(await secondary.log()).to.include("validation hint: www.example.com. A");
          expect(await dns.soaAt(secondary)).to.equal(good);
        }
        dns.clock.advanceTo(dns.clock.now + 2 * hour);
        await dns.judge();
        await dns.configureSecondaries();
        await dns.update();
      });

      step(
        "becomes bogus, as the manual warns, if the wait for the DS TTL is skipped",
        async () => {
          await setRollovers("Pause");
          await onCall?.pager.untilSeries('thsm_cluster_zone_state{state="valid"}', 2);
          expect(onCall?.pager.pages() ?? []).to.deep.equal([]);
          dns.onValid = async () => void (await onCall?.report(dns));
          await expectBogus(replaceKsk({ "86400": "0" }));
          if (onCall) expect((await onCall.report(dns))[0]).to.include({ cause: "too-fast" });
        },
      );
    });

    describe("if the old signer has the same serials", () => {
      after(() => dns?.close());

      it("reaches the secondaries whole at the switch", async () => {
        await startShadow("serial-modulo: 0/2\n    zonefile-load: none\n    journal-content: all");
        await switchOver();
        const read = (server: Server): Promise<string> =>
          server.shell("knotc zone-read example.com");
        for (const secondary of dns.secondaries) {
          expect(await secondary.log()).not.to.match(/IXFR, incoming.*(failed|fallback)/);
          expect(await read(secondary)).to.equal(await read(dns.active));
        }
      });
    });

    describe("if the old signer uses NSEC3", () => {
      const step = procedure();
      after(() => dns?.close());
      const useNsec3 = (signer: Server): Promise<string> =>
        signer.shell(String.raw`sed -i 's/manual: on/&\n    nsec3: on/' /etc/knot/*.conf
          knotc reload`);

      step("is not taken over with a policy that would reveal its names", async () => {
        await startShadow(undefined, "nsec3: on");
        await prepareSwitch();
        const { signer1 } = dns.servers;
        expect(await refusal(signer1)).to.include("the zone uses NSEC3");
        await useNsec3(signer1);
        await dns.follow("shadow", "Switch");
        expect(await dig(dns.secondaries[0]!.port, "none.example.com A")).to.include("NSEC3");
      });

      step("has a standby that reports such a policy, until it is corrected", async () => {
        await dns.boot(dns.standby);
        const { problems } = await dns.reportOf(dns.standby, (one) =>
          one.problems.join().includes("NSEC3"),
        );
        expect(problems.join()).to.include("example.com.").and.include("nsec3=on");
        await useNsec3(dns.standby);
        await dns.inStep();
      });
    });

    needs(slow).describe("when a required wait is skipped (negative control)", () => {
      afterEach(() => dns?.close());

      it("becomes bogus if the switch to the cluster's keys does not wait for the DS TTL", async () => {
        await startShadow();
        await expectBogus(switchOver({ "86400": "3600" }).then(() => dns.wait(2 * hour)));
      });

      it("becomes bogus if the old ZSK is removed too early", async () => {
        dns = await Reference.start(cluster);
        await setRollovers("Pause");
        await dns.follow(emergency, "Add a new ZSK", { "7200": "0" });
        await expectBogus(dns.follow(emergency, "Remove the old keys"));
      });
    });

    async function expectBogus(steps: Promise<void>): Promise<void> {
      expect((await rejection(steps, Error)).message).to.include("status: SERVFAIL");
    }

    async function refusal(signer: Server): Promise<string> {
      const { code, text } = await signer.guide("shadow").attempt("Switch");
      expect(code, text).to.equal(3);
      return text;
    }

    function newDs(): Promise<string> {
      return dns.servers.signer1.shell("head -n 1 new-ksk.ds | cut -d ' ' -f 3-");
    }

    function oldDs(): Promise<string> {
      return dns.servers.old.shell("keymgr example.com ds | head -n 1 | cut -d ' ' -f 3-");
    }

    async function setRollovers(verb: "Pause" | "Resume"): Promise<void> {
      for (const signer of [dns.active, dns.standby])
        await signer.guide("setup").follow(`${verb} the rollovers`);
      await dns.inStep();
    }

    /** The old signer is a Knot with key files. */
    async function startShadow(serials = "serial-policy: dateserial", policy = ""): Promise<void> {
      dns = await Reference.create(cluster);
      const { old, source, signer1 } = dns.servers;
      await old.shell(`cat >/etc/knot/knot.conf <<END
include: /etc/knot/*.tsig
server:\n  rundir: /run/knot\n  listen: 127.0.0.1@${old.port}
database:\n  storage: /var/lib/knot
remote:\n  - id: source\n    address: 127.0.0.1@${source.port}\n    key: source
acl:\n  - id: signed\n    key: secondaries\n    action: transfer\n  - id: plain\n    action: transfer
policy:\n  - id: old\n    cds-cdnskey-publish: none\n    ${policy}
zone:\n  - domain: example.com\n    storage: /var/lib/knot\n    acl: [signed, plain]\n    master: source
    ${serials}\n    dnssec-signing: on\n    dnssec-policy: old
END`);
      await dns.configureSecondaries({ "192.0.2.11": `127.0.0.1@${old.port}` });
      for (const server of [source, old, ...dns.secondaries]) await server.start();
      await until("the old signer has signed", async () =>
        (await dig(old.port, "example.com SOA")).includes("RRSIG"),
      );
      await dns.resolver.delegate(await oldDs());
      dns.active = old;
      await dns.check();
      await dns.boot(signer1);
      await signer1.guide("setup").follow("Pause the rollovers");
      await signer1.guide("shadow").follow("Start the shadow signer");
    }

    async function switchOver(changes: Changes = {}): Promise<void> {
      await prepareSwitch(changes);
      await dns.follow("shadow", "Switch");
    }

    async function prepareSwitch(changes: Changes = {}): Promise<void> {
      const { old, signer1 } = dns.servers;
      const guide = signer1.guide("shadow");
      await guide.follow("Exchange the public keys");
      expect(await refusal(signer1)).to.include("which the DNSKEY RRset of secondary1 lacks");
      await old.shell(`keymgr example.com import-pub ${guide.path("new-zsk.key")}
      knotc -b zone-keys-load example.com`);
      await dns.update();
      expect(await refusal(signer1)).to.include("no DS record at parent1");
      await dns.resolver.delegate(`${await oldDs()}\n${await newDs()}`);
      await dns.follow("shadow", "Wait for the caches", changes);
      await dns.configureSecondaries();
      dns.active = signer1;
    }

    async function replaceKsk(changes: Changes = {}): Promise<void> {
      // The resolver fetches the old DS record now.
      await dns.wait(25 * hour);
      await dns.follow(emergency, "Add a new KSK");
      await dns.resolver.delegate(await newDs());
      await dns.follow(emergency, "Replace the DS record", changes);
      await dns.follow(emergency, "Remove the old keys", { "old-zsk": "old-ksk" });
      await dns.wait(2 * hour);
    }
  },
);
