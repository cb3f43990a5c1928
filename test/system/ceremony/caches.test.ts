/** @module Waits and checks of the manual that only a cache makes necessary. Each has a control that omits it. */
import { expect } from "chai";
import { day } from "../../../src/reports/statement/format.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { rejection } from "../../support/errors.js";
import { startProviders, type Providers } from "./providers.js";
import { dig, startResolver } from "./resolver.js";
import { Site, type Changes, type Zone } from "./site.js";
import { hour, WatchedZone } from "./watched-zone.js";

const inFiles = { "keystore: hsm": "" };
const unsigned = { "dnssec-signing: on": "dnssec-signing: off" };
const startSigning = `sed -i 's/signing: off/signing: on/' /etc/knot/knot.conf
  knotc -b reload; knotc -b zone-sign example.com`;

async function breaks(procedure: Promise<unknown>): Promise<void> {
  expect((await rejection(procedure, Error)).message).to.include("status: SERVFAIL");
}

describe("a caching resolver that validates a zone during the manual's procedures", function () {
  this.timeout(300_000);
  let cluster: TestCluster;
  let site: Site;
  const relays: Providers[] = [];

  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2 });
    site = await Site.start(cluster, ["n1", "n2", "n3"]);
  });
  after(async () => {
    for (const relay of relays) relay.close();
    await cluster?.close();
  });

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
    const watched = await watch(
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

  async function watch(zone: Zone, port = zone.port): Promise<WatchedZone> {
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
    const watched = await watch(old, relay.port);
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
