/** @module Two signers on the standard layout of five nodes and three NATS servers, with other keys, flags and failures than the zone's life has. */
import { readFile, writeFile } from "node:fs/promises";
import { expect } from "chai";
import type { WatchedZone } from "../../../src/health/host/zones/zone-types.js";
import type { TestCluster } from "../../support/dev-cluster.js";
import { needs } from "../../support/needs.js";
import { reservePort } from "../../support/ports.js";
import { until } from "../../support/until.js";
import { hour, newerKnot, Reference, rolloverStep, startCluster } from "./reference.js";
import type { Server } from "./server.js";
import { addNatsServers } from "./three-servers.js";

needs(newerKnot).describe(
  "an active and a standby Knot signer, on five nodes and three NATS servers,",
  function () {
    this.timeout(600_000);
    let cluster: TestCluster;
    let dns: Reference;

    before(async () => (cluster = await startCluster(5, addNatsServers)));
    afterEach(() => dns?.close());
    after(() => cluster?.close());

    it("allow a takeover with --adopt-keys after the standby has missed an RSA rollover, and can be reduced to a single signer", async () => {
      await start({ ecdsap256sha256: "rsasha256\n    ksk-size: 1024\n    zsk-size: 1024" });
      expect(await watchedBy(dns.active)).to.deep.equal([["secondary", "secondary", "parent"]]);
      await watchedBy(dns.standby);
      const files = `/etc/knot/knot.conf ${clientOf(dns.active)}/client.toml`;
      expect((await dns.active.attempt(`thsm doctor --verbose ${files}`)).text)
        .to.include("checked: the status of the cluster")
        .and.not.include("no active signer");
      await dns.standby.kill();
      await dns.follow("knot", "Roll the ZSK");
      await dns.wait(rolloverStep);
      await dns.active.kill();
      await dns.boot(dns.standby);
      expect(await refusal()).to.include("--adopt-keys");
      await dns.takeOver("Take over with outdated keys");
      await dns.active.shell(String.raw`sed -i -e '/signer.invalid/,+1d' -e '/thsm-automatic/d' \
      -e '/manual: on/d' -e '/id: default/a\    notify: secondaries' /etc/knot/knot.conf; knotc reload`);
      await dns.update();
      await dns.wait(rolloverStep);
      await dns.active.kill();
      await dns.active.start();
      await dns.update();
      await dns.roll("ZSK");
      const [resolver, ...secondaries] = [dns.resolver, ...dns.secondaries].map(
        ({ port }) => `"127.0.0.1@${port}"`,
      );
      await writeFile(
        `${clientOf(dns.active)}/zones.toml`,
        `resolver = ${resolver}\nsecondaries = [${secondaries.join()}]\n`,
      );
      expect(await watchedBy(dns.active)).to.deep.equal([["secondary", "secondary", "parent"]]);
      await dns.standby.shell("sed -i '/^zone:/,$d' /etc/knot/knot.conf");
      expect(await watchedBy(dns.standby, "--forget-zone '*'")).to.deep.equal([]);
      expect(await watchedBy(dns.standby)).to.deep.equal([]);
    });

    it("leave a zone with the old signer in a takeover with --except, and let only one signer sign new zones", async () => {
      await start();
      const { signer1, signer2 } = dns.servers;
      await addZone("other");
      await dns.inStep();
      await signer2.shell("thsm knot takeover --wait 100 --except example.com");
      await dns.update();
      expect(await rolesOf(signer1)).to.deep.equal(["active automatic", "standby paused"]);
      expect(await rolesOf(signer2)).to.deep.equal(["standby paused", "active automatic"]);
      await addZone("third");
      await dns.inStep();
      expect((await rolesOf(signer1))[2]).to.equal("standby paused");
      expect((await rolesOf(signer2))[2]).to.equal("active automatic");
      await dns.takeOver();
      await dns.inStep();
      expect(await rolesOf(signer2)).to.deep.equal(Array(3).fill("active automatic"));
    });

    it("allow a takeover while the parent's server is unreachable only if the operator names that server, however long the takeover lasts", async () => {
      await start();
      const { standby, servers, clock } = dns;
      await dns.active.kill();
      await standby.shell(
        `sed -i '/id: parent1/{n;s/@.*/@${await reservePort()}/}' /etc/knot/knot.conf; knotc reload`,
      );
      expect(await refusal()).to.include("--without parent1");
      // The service finishes no round during the takeover, as if it waited for the lock.
      await standby.stopWatch();
      await standby.shell("rm /var/lib/knot/thsm/status.json");
      standby.startWatch("--interval 86400");
      await succeeds(standby, "test -e /var/lib/knot/thsm/status.json");
      await servers.secondary2.shell("knotc -b zone-freeze example.com");
      const delay = async (): Promise<void> => {
        await succeeds(standby, "knotc conf-read | grep 'notify.* secondaries'");
        clock.advanceTo(clock.now + 660);
        await servers.secondary2.shell("knotc -b zone-thaw example.com");
        dns.active = standby;
        await dns.update();
      };
      await Promise.all([
        standby.shell("thsm knot takeover --wait 800 --without parent1"),
        delay(),
      ]);
    });

    it("generate no new keys for a delegated zone after the active signer loses its KASP database and the secondaries lose the zone", async () => {
      await start();
      for (const server of [dns.active, ...dns.secondaries]) await server.kill();
      await dns.active.shell("rm -r /var/lib/knot/keys");
      for (const secondary of dns.secondaries) {
        await secondary.shell("rm -r /var/lib/knot/*");
        await secondary.start();
      }
      await dns.boot(dns.active);
      await dns.active.attempt("knotc -b zone-refresh example.com");
      expect(await dns.active.shell("keymgr example.com list")).to.equal("");
      await dns.takeOver();
      await dns.inStep();
      await dns.wait(rolloverStep);
    });

    it("allow a takeover at each step of a ZSK rollover with an offline KSK", async () => {
      dns = await Reference.create(cluster, {
        "comment: thsm-automatic": "offline-ksk: on\n    zone-max-ttl: 1h",
        "zsk-lifetime: 30d": "zsk-lifetime: 1d",
        "120d": "40h",
        "token=ksk": "token=dns",
        "q1.ksr": cluster.path("q1.ksr"),
        "q1.skr": cluster.path("q1.skr"),
      });
      const { source, signer1, signer2, old: ceremony } = dns.servers;
      for (const server of [source, ...dns.secondaries]) await server.start();
      for (const signer of [signer1, signer2]) await dns.boot(signer);
      await ceremony.shell(`echo ${cluster.pin} >/run/thsm.pin`);
      await ceremony.guide("guards").follow("Generate a KSK with keymgr");
      await signer1.guide("ceremony").follow("Create a request");
      await ceremony.guide("guards").follow("Sign the request with keymgr");
      await signer1.guide("ceremony").follow("Import the response");
      await signer1.guide("setup").follow("Activate the first signer");
      await dns.resolver.delegate(
        await ceremony.shell("head -n 1 example.com.ds | cut -d ' ' -f 3-"),
      );
      await dns.reportOf(signer2, ({ zones }) => zones[0]?.role === "standby");
      expect(await refusal()).to.include("has not loaded the zone");
      await signer2.guide("ceremony").follow("Import the response");
      const [old] = await dns.tags("ZSK");
      for (const time of await nextRollover()) {
        await dns.wait(time + 60 - dns.clock.now);
        await dns.inStep();
        await dns.takeOver();
      }
      expect(await dns.tags("ZSK"))
        .to.have.length(1)
        .and.not.include(old);
      await signer2.guide("ceremony").follow("Create a request");
      await nextRollover();
    });

    it("roll the KSK and the ZSK, and allow a takeover, while a node and a NATS server are down", async () => {
      await start();
      const [old] = await dns.tags("ZSK");
      await dns.follow("knot", "Roll the ZSK");
      await dns.inStep();
      await Promise.all([cluster.kill("n1"), cluster.kill("nats")]);
      try {
        await dns.wait(rolloverStep);
        await dns.inStep();
        await dns.active.kill();
        await dns.register();
        await dns.takeOver();
        await dns.wait(rolloverStep);
        expect(await dns.tags("ZSK"))
          .to.have.length(1)
          .and.not.include(old);
        await dns.roll("KSK");
        await dns.boot(dns.standby);
        await dns.inStep();
      } finally {
        await cluster.up();
      }
      // The new KSK was generated without n1, and must still have a spare share.
      await cluster.kill("n2");
      try {
        await dns.standby.shell("knotc -b zone-sign example.com");
        await dns.takeOver();
        await dns.wait(rolloverStep);
      } finally {
        await cluster.up();
      }
    });

    async function start(changes: Record<string, string> = {}): Promise<void> {
      dns = await Reference.start(cluster, changes);
      await dns.inStep();
    }

    /** The times of its steps. @throws unless each wait is `propagation-delay` plus a TTL */
    async function nextRollover(): Promise<number[]> {
      const timers =
        (await dns.active.shell("keymgr example.com list")).match(/(?<==)\d{10}/g) ?? [];
      const steps = [...new Set(timers.map(Number))].filter((time) => time > dns.clock.now);
      const [published = 0, active = 0, removed = 0] = steps.toSorted((a, b) => a - b);
      expect([active - published, removed - active]).to.deep.equal([2 * hour, 2 * hour]);
      return [published, active, removed];
    }

    async function addZone(name: string): Promise<void> {
      const { source } = dns.servers;
      await source.shell(
        `cd /var/lib/knot; sed s/example/${name}/g example.com.zone >${name}.com.zone`,
      );
      for (const server of [source, dns.standby, ...dns.secondaries, dns.active])
        await server.shell(`echo '  - domain: ${name}.com' >>/etc/knot/knot.conf; knotc reload`);
    }

    function clientOf(signer: Server): string {
      return `${cluster.dir}/${signer === dns.servers.signer1 ? "client" : "client2"}`;
    }

    /** For each zone that the signer's doctor watches, the faults of its other servers, or else their kinds. */
    async function watchedBy(signer: Server, flags = "--report"): Promise<string[][]> {
      await signer.attempt(
        `thsm doctor ${flags} /etc/knot/knot.conf ${clientOf(signer)}/client.toml`,
      );
      const zones: WatchedZone[] = JSON.parse(
        await readFile(`${clientOf(signer)}/watched-zones.json`, "utf8"),
      );
      return zones.map(({ remotes = [] }) => remotes.map(({ kind, cause }) => cause ?? kind));
    }

    async function rolesOf(signer: Server): Promise<string[]> {
      const { zones } = await dns.reportOf(signer);
      return zones
        .toSorted((a, b) => a.zone.localeCompare(b.zone))
        .map(({ role, rollovers }) => `${role} ${rollovers}`);
    }

    async function refusal(): Promise<string> {
      const { code, text } = await dns.standby.guide("standby").attempt("Take over");
      expect(code, text).to.equal(3);
      expect(text).to.include("was refused");
      return text;
    }
  },
);

function succeeds(server: Server, script: string): Promise<void> {
  return until(script, async () => (await server.attempt(script)).code === 0);
}
