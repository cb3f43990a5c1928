/**
 * @module docs/keys/existing-zones.md, and the exit in docs/guides/move.md, followed with Knot on a 2-of-3 cluster.
 * A zone that one procedure has converted is the start of the next.
 */
import { readFile, writeFile } from "node:fs/promises";
import { expect } from "chai";
import { day } from "../../../src/admin/ceremony/views/format.js";
import type { DoctorFinding } from "../../../src/health/host/doctor-run.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { rejection } from "../../support/errors.js";
import { needs, slow } from "../../support/needs.js";
import { until } from "../../support/until.js";
import { firstPlan, nextPlan } from "./each-program.js";
import { startProviders, type Providers } from "./providers.js";
import { dig, startResolver } from "./resolver.js";
import { Site, type Algorithm, type Changes, type Zone } from "./site.js";
import { hour, WatchedZone } from "./watched-zone.js";

const page = "existing-zones";
/** As the page asks. */
const withMaxTtl = { "dnskey-ttl: 1h": "dnskey-ttl: 1h\n    zone-max-ttl: 1h" };
const inFiles = { "keystore: hsm": "" };
const unsigned = { "dnssec-signing: on": "dnssec-signing: off" };
const startSigning = `sed -i 's/signing: off/signing: on/' /etc/knot/knot.conf
  knotc -b reload; knotc -b zone-sign example.com`;
/** The parent's, in resolver.ts. */
const dsTtl = day;
/** Knot's signatures last for 14 days, and a key set's for 21. */
const untilAllAreRenewed = 22 * day;
/** The nodes keep the real time, so all quarters lie ahead of them. */
const lookAhead = "--look-ahead 500d";

describe("a zone that Knot already signs, as a caching resolver sees it,", function () {
  this.timeout(900_000);
  let cluster: TestCluster;
  let site: Site;
  const relays: Providers[] = [];
  /** They all begin in `before`, because each mostly waits for its programs. */
  const stories = new Map<() => Promise<void>, Promise<void> | undefined>();
  const story = (title: string, body: () => Promise<void>): void => {
    stories.set(body, undefined);
    it(title, () => stories.get(body));
  };

  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2 });
    site = await Site.start(cluster, ["n1", "n2", "n3"]);
    await Promise.all([
      site.generateKsk("fresh", "ed25519", lookAhead),
      site.generateKsk("ksk2", "ecdsap256sha256", lookAhead),
      ...["eve", "fay"].map((name) =>
        cluster.thsmJson("custodian", "create", "--name", name, "--out", cluster.path()),
      ),
    ]);
    for (const body of stories.keys()) stories.set(body, body());
    await Promise.allSettled(stories.values() as Iterable<Promise<void>>);
  });
  after(async () => {
    for (const relay of relays) relay.close();
    await cluster?.close();
  });

  needs(slow).using(story)(
    "stays valid while its KSK in the token gets a guard, and the zone then moves from the cluster to key files",
    async () => {
      const watched = await watch(await startOnline("ed25519"));
      await keepKsk(watched);
      await watched.follow("move", "Publish the new keys");
      await watched.follow("move", "Request a last response");
      await watched.wait(2 * day);
      await watched.holdCeremony({ quarter: 3, plan: ["move", "Plan the last response"] });
      await leave(watched, dsTtl);
    },
  );

  story(
    "stays valid while its KSK is imported and guarded, and the zone then rolls from algorithm 8 to 13",
    async () => {
      await rollAlgorithm(await importKsk("imported"));
    },
  );

  needs(slow).using(story)(
    "stays valid while a guarded KSK replaces its old KSK, and the zone then gets a second DNS provider",
    async () => {
      await replaceKskAndAddProvider(dsTtl);
    },
  );

  needs(slow).using(story)(
    "stays valid while it migrates away from the cluster with an online KSK",
    async () => {
      await leave(await publishKeyFiles(), dsTtl);
    },
  );

  story("is reported by thsm doctor if Knot has the zone's keys in another keystore", async () => {
    // The doctor finds Knot by this path, and uses its daemon. Other tests' Knots have the usual path too.
    const config = cluster.path("examined-knot.conf");
    const zone = await startOnline("ed25519", {
      "knotd --config /etc/knot/knot.conf": `sh -c 'cp /etc/knot/knot.conf ${config}; exec knotd --config ${config}'`,
    });
    await zone.guide("move").follow("Publish the new keys");
    const doctor = `thsm --json doctor ${config} "$THSM_CONFIG" "$THSM_PKCS11_CONF"`;
    const faults = async (): Promise<string[]> => {
      const { stdout } = await zone.host.run("sh", ["-c", doctor]);
      const { findings } = JSON.parse(stdout.toString("utf8")) as { findings: DoctorFinding[] };
      return findings
        .filter(({ code }) => code === "KNOT_ZONE")
        .map(({ text }) => /needs the key .*? \((\w+)\)/.exec(text)?.[1] ?? text);
    };
    const ids = ["new-zsk.id", "new-ksk.id"].map(async (name) =>
      (await readFile(zone.path(name), "utf8")).slice(0, 12),
    );
    expect(await faults()).to.have.members(await Promise.all(ids));
    await zone.host.succeed("sh", [
      "-c",
      `echo 'leaving = ["example.com"]' >"$(dirname "$THSM_CONFIG")/zones.toml"`,
    ]);
    expect(await faults(), "after the page's declaration").to.deep.equal([]);
    await zone.server.stop();
  });

  story(
    "becomes bogus if it stops using the cluster's keys before the new DS record is in the cache",
    async () => {
      await breaks(leave(await publishKeyFiles(), 2 * hour));
    },
  );

  const slowStory = needs(slow).using(story);

  slowStory(
    "is not safe if its old ZSK is removed while that ZSK's signatures are in a cache",
    async () => {
      const error = await rejection(leave(await publishKeyFiles(), dsTtl, 0), Error);
      expect(error.message).to.include("caches may have signatures");
    },
  );

  slowStory("becomes bogus if a new KSK signs before its DS record is in the cache", async () => {
    await breaks(replaceKsk(await watch(await startOnline("ed25519", inFiles)), 0));
  });

  slowStory("becomes bogus if the parent has the DS record of algorithm 13 too early", async () => {
    const watched = await importKsk("early");
    await breaks(rollAlgorithm(watched, { isDsEarly: true }));
  });

  slowStory(
    "becomes bogus if a second DNS provider answers before its keys are in the cache",
    async () => {
      await breaks(replaceKskAndAddProvider(0));
    },
  );

  async function breaks(procedure: Promise<unknown>): Promise<void> {
    expect((await rejection(procedure, Error)).message).to.include("status: SERVFAIL");
  }

  async function startOnline(algorithm: Algorithm, changes: Changes = {}): Promise<Zone> {
    const zone = await site.startZone("Knot", algorithm, { ...withMaxTtl, ...changes }, "online");
    await until("Knot has signed", async () =>
      (await dig(zone.port, "example.com SOA")).includes("RRSIG"),
    );
    await zone.host.succeed("knotc", ["-b", "zone-ksk-submitted", "example.com"]);
    return zone;
  }

  async function watch(zone: Zone, port = zone.port): Promise<WatchedZone> {
    const watched = new WatchedZone(zone, await startResolver(cluster, zone.clock, port), port);
    await watched.shell("keymgr example.com ds >first.ds");
    await watched.delegate(await watched.dsIn("first.ds"));
    // The last check fetches the DS RRset again, so the resolver keeps it for a whole TTL.
    await watched.wait(2 * dsTtl);
    return watched;
  }

  async function guard(watched: WatchedZone, label: string): Promise<void> {
    watched.changes["ksk1"] = label;
    await watched.followOnCeremonyHost(page, "Guard the KSK", {
      "--quorum 2": `--quorum 2 ${lookAhead}`,
    });
    const ds = await watched.zone.putGuardInForce(label);
    expect([ds.toUpperCase()], "the DS record stays").to.deep.equal(watched.ds);
  }

  async function keepKsk(watched: WatchedZone): Promise<void> {
    await watched.follow(page, "Prepare Knot");
    const id = (watched.changes["ksk1"] = await watched.shell("cat old-ksk.id"));
    await watched.followOnCeremonyHost(page, "Keep a KSK in the token");
    await watched.wait(day);
    await watched.follow(page, "Switch Knot");
    await guard(watched, id);
    await watched.wait(8 * day);
    await watched.follow("ceremony", "Create a request", { q1: "q2" });
    await watched.holdCeremony({ quarter: 2, plan: nextPlan });
    await watched.wait(untilAllAreRenewed);
  }

  async function importKsk(label: string): Promise<WatchedZone> {
    const watched = await watch(await startOnline("rsasha256", inFiles));
    await watched.follow(page, "Prepare Knot");
    const file = "/var/lib/knot/keys/keys/$(cat old-ksk.id).pem";
    await watched.shell(`cp ${file} old-ksk.pem`);
    const custodians = ["eve", "fay"].map((name) => cluster.path(`${name}.custodian.toml`));
    await watched.followOnCeremonyHost(page, "Import a KSK from a file", {
      ksk1: label,
      "--locked": `--custodians ${custodians.join(" ")} --backup backup --locked`,
    });
    await guard(watched, label);
    await watched.holdCeremony({
      quarter: 1,
      plan: firstPlan,
      imports: false,
    });
    await watched.wait(3 * day);
    await watched.follow(page, "Switch Knot");
    await watched.shell(`shred -u ${file}`);
    return watched;
  }

  async function replaceKsk(watched: WatchedZone, wait: number): Promise<void> {
    watched.changes["ksk1"] = "fresh";
    const fresh = await watched.dsIn("fresh.ds");
    await watched.delegate(...watched.ds, fresh);
    await watched.follow(page, "Prepare Knot");
    const requested = watched.zone.clock.now;
    await watched.holdCeremony({ quarter: 1, plan: [page, "Replace the KSK"], imports: false });
    await watched.wait(wait);
    await watched.follow(page, "Switch Knot");
    await watched.cross(requested + 10 * day);
    await watched.wait(untilAllAreRenewed);
    expect(watched.ds).to.deep.equal([fresh]);
  }

  async function rollAlgorithm(watched: WatchedZone, { isDsEarly = false } = {}): Promise<void> {
    const { zone, changes } = watched;
    const expected = [`${changes["ksk1"]}.ds`, "ksk2.ds"];
    const newDs = await watched.dsIn("ksk2.ds");
    /** Puts the page's dates a week or more ahead, two days apart. */
    const schedule = (...examples: string[]): number[] =>
      examples.map((example, i) => {
        const time = (Math.floor(zone.clock.now / day) + 7 + 2 * i) * day;
        changes[example] = new Date(1000 * time).toISOString().slice(0, 10).replaceAll("-", "");
        return time;
      });
    /** The algorithms that are published and that sign, after each time. */
    const phasesAfter = async (times: readonly number[]): Promise<string[]> => {
      const phases = [];
      for (const time of times) {
        await watched.cross(time);
        // Unlike Unbound, dnssec-verify demands a signature of every published algorithm.
        await zone.verify();
        const answers = await dig(zone.port, "example.com DNSKEY", "www.example.com A");
        const algorithms = (pattern: RegExp): string =>
          [...new Set([...answers.matchAll(pattern)].map(([, number]) => Number(number)))]
            .toSorted((one, other) => one - other)
            .join();
        phases.push(
          `keys ${algorithms(/DNSKEY\s+25\d 3 (\d+)/g)}, signatures ${algorithms(/RRSIG\s+A (\d+)/g)}`,
        );
      }
      return phases;
    };

    await watched.wait(87 * day);
    const arrival = schedule("20270310", "20270312", "20270314");
    await watched.follow(page, "Request both algorithms");
    await watched.holdCeremony({ quarter: 2, plan: [page, "Plan both algorithms"], expected });
    if (isDsEarly) {
      await watched.wait(2 * dsTtl);
      await watched.delegate(newDs);
      zone.clock.advanceTo(zone.clock.now + 2 * dsTtl);
    }
    expect(await phasesAfter(arrival)).to.deep.equal([
      "keys 8, signatures 8,13",
      "keys 8,13, signatures 8,13",
      "keys 8,13, signatures 8,13",
    ]);
    expect(watched.ds).to.deep.equal([newDs]);

    // The new ZSK's lifetime ends meanwhile, but its rollover must wait for the old algorithm to leave.
    await watched.wait(80 * day);
    const departure = schedule("20270610", "20270612");
    await watched.follow(page, "Request the new algorithm alone");
    await watched.holdCeremony({
      quarter: 3,
      plan: [page, "Plan the new algorithm alone"],
      expected,
    });
    expect(await phasesAfter(departure)).to.deep.equal([
      "keys 13, signatures 8,13",
      "keys 13, signatures 13",
    ]);
    await watched.wait(untilAllAreRenewed);
    await zone.server.stop();
  }

  async function replaceKskAndAddProvider(wait: number): Promise<void> {
    const ours = await startOnline("ed25519", inFiles);
    const providers = await startProviders(ours.port);
    relays.push(providers);
    const watched = await watch(ours, providers.port);
    await replaceKsk(watched, dsTtl);

    // The other provider rolls no keys, and its signatures outlast the test, so its clock need not advance.
    const theirs = await startOnline("ed25519", {
      ...inFiles,
      "zsk-lifetime: 30d":
        "zsk-lifetime: 0\n    rrsig-lifetime: 500d\n    cds-cdnskey-publish: none",
    });
    const atTheirs = (script: string): Promise<unknown> =>
      theirs.host.succeed("sh", ["-euc", `cd ${ours.path("")}; ${script}`]);
    await atTheirs(`keymgr example.com dnskey >other-ksk.key; keymgr example.com ds >other-ksk.ds
      keymgr example.com dnskey $(keymgr example.com list | awk '$3 == "ZSK" { print $1 }') >other-zsk.key`);
    await watched.follow(page, "Import the other provider's ZSK");
    await watched.follow("ceremony", "Create a request", { q1: "q2" });
    await watched.follow(page, "Export your keys");
    const ourKsk = await cluster.thsm("key", "show", "fresh", "--dnskey", "example.com");
    await writeFile(ours.path("our-ksk.key"), ourKsk.stdout);
    await atTheirs(`split -l 1 --additional-suffix=.key our-zsks.key zsk-
      for file in zsk-*.key our-ksk.key; do keymgr example.com import-pub $file; done; knotc -b zone-keys-load`);
    const screen = await watched.holdCeremony({
      quarter: 2,
      plan: [page, "Plan with the other provider's KSK"],
      expected: ["other-ksk.ds"],
    });
    expect(screen).to.include("is a second KSK").and.include("is UNKNOWN to the cluster");
    const theirDs = await watched.dsIn("other-ksk.ds");
    expect(watched.ds).to.have.members([await watched.dsIn("fresh.ds"), theirDs]);
    await watched.wait(wait);

    // Each provider's keys must validate the other's answers, also after a ZSK rollover.
    for (const period of [3 * hour, 31 * day]) {
      for (const [keys, data] of [
        [ours, theirs],
        [theirs, ours],
      ] as const) {
        providers.route = { keys: keys.port, data: data.port };
        await watched.wait(period);
      }
    }
    providers.route = { keys: theirs.port, data: theirs.port };
    await watched.wait(2 * hour);
    await watched.delegate(theirDs);
    await watched.wait(2 * dsTtl);
    expect(watched.ds).to.deep.equal([theirDs]);
    await Promise.all([ours.server.stop(), theirs.server.stop()]);
  }

  async function publishKeyFiles(): Promise<WatchedZone> {
    const watched = await watch(await startOnline("ed25519"));
    await watched.follow("move", "Stop automatic rollovers");
    await watched.follow("move", "Publish the new keys");
    return watched;
  }

  async function leave(watched: WatchedZone, wait: number, secondWait = 2 * hour): Promise<void> {
    const newDs = await watched.dsIn("new-ksk.ds");
    await watched.delegate(...new Set([...watched.ds, newDs]));
    await watched.wait(wait);
    await watched.follow("move", "Switch to the new keys");
    await watched.wait(secondWait);
    await watched.delegate(newDs);
    await watched.follow("move", "Remove the old keys");
    const keys = await cluster.thsmJson<{ id: string; state: string }[]>("key", "list");
    const active = keys.filter(({ state }) => state === "active").map(({ id }) => id);
    for (const id of (await watched.shell("cat old-keys.id")).split("\n"))
      expect(active).not.to.include(id);
    // Knot loads all signing keys at its start, and rolls the ZSK after 30 days.
    await watched.shell("sed -i '/^keystore:/,/config:/d' /etc/knot/knot.conf");
    await watched.zone.restart();
    await watched.wait(35 * day);
    expect(watched.zone.server.said).to.include("ZSK rollover started");
    expect(watched.ds).to.deep.equal([newDs]);
    await watched.zone.verify();
    await watched.zone.server.stop();
  }

  needs(slow).describe("in the procedures of a single signer: the resolver", () => {
    it("accepts a first DS record only after the unsigned zone's longest TTL", async () => {
      await sendFirstDs(hour + 60);
      await breaks(sendFirstDs(0));
    });

    it("accepts the zone if it moves to another signer after a rollover, when the manual's key comparison permits the move", async () => {
      const { watched, code } = await move(6);
      expect(code).to.equal(0);
      await watched.wait(2 * hour);
    });

    it("rejects the zone if it moves to another signer during a rollover, when the manual's key comparison forbids the move", async () => {
      const { watched, code } = await move(0);
      expect(code).to.equal(1);
      await breaks(watched.wait(60));
    });

    it("accepts the zone for ten days, but not longer, under the short first SKR of a migration to an offline KSK", async () => {
      const watched = await delegate(
        await start({ "zsk-lifetime: 30d": "zsk-lifetime: 11d\n    zone-max-ttl: 1h" }),
      );
      await watched.follow("existing-zones", "Prepare Knot");
      watched.changes["ksk1"] = await watched.shell("cat old-ksk.id");
      await watched.followOnCeremonyHost("existing-zones", "Keep a KSK in the token");
      await watched.follow("existing-zones", "Switch Knot");
      await watched.wait(10 * day);
      await breaks(watched.wait(2 * day));
    });

    function start(changes: Changes): Promise<Zone> {
      return site.startZone("Knot", "ecdsap256sha256", changes, "online");
    }

    async function delegate(zone: Zone, port = zone.port): Promise<WatchedZone> {
      const watched = new WatchedZone(zone, await startResolver(cluster, zone.clock, port), port);
      await watched.shell("knotc -b zone-ksk-submitted example.com; keymgr example.com ds >ds");
      await watched.delegate(await watched.dsIn("ds"));
      await watched.check();
      return watched;
    }

    async function sendFirstDs(wait: number): Promise<void> {
      const zone = await start({ ...inFiles, ...unsigned });
      const { clock, port } = zone;
      const resolver = await startResolver(cluster, clock, port);
      const watched = new WatchedZone(zone, resolver, port);
      // The resolver forgets that there is no DS record before it forgets that there is no DNSKEY record.
      await dig(resolver.port, "www.example.com A");
      clock.advanceTo(clock.now + 2400);
      await dig(resolver.port, "example.com DNSKEY");
      await watched.shell(`${startSigning}; keymgr example.com ds >ds`);
      clock.advanceTo(clock.now + wait);
      await watched.delegate(await watched.dsIn("ds"));
      await watched.wait(2400);
    }

    /** Moves the KSK and the newest ZSK, `hours` after the start of a rollover. Returns the exit code of the comparison. */
    async function move(hours: number): Promise<{ watched: WatchedZone; code: number }> {
      const old = await start(inFiles);
      const relay = await startProviders(old.port);
      relays.push(relay);
      const watched = await delegate(old, relay.port);
      await watched.shell(`cd /var/lib/knot/keys/keys; ls >../before
      cp $(keymgr example.com list | awk '$3 == "KSK" { print $1 }').pem ${old.path("ksk.pem")}
      knotc -b zone-key-rollover example.com zsk
      cp $(ls | grep -vFf ../before) ${old.path("zsk.pem")}`);
      for (let i = 0; i < hours; i++) await watched.wait(hour);
      const next = await start({ ...inFiles, ...unsigned, "ksk-lifetime: 365d": "manual: on" });
      const script = `keymgr example.com import-pem ${old.path("ksk.pem")} ksk=yes zsk=no
      keymgr example.com import-pem ${old.path("zsk.pem")} ksk=no zsk=yes
      ${startSigning}`;
      await next.host.succeed("sh", ["-euc", script]);
      const names = { "example.org": "example.com", "192.0.2.53": `127.0.0.1 -p ${old.port}` };
      const { code } = await next.guide("move", names).attempt("Switch the secondaries");
      relay.route = { keys: next.port, data: next.port };
      return { watched, code };
    }
  });
});
