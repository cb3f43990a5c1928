/** @module Zones that come and go on a real signer with ten of them, with a secondary and a parent. */
import { rm } from "node:fs/promises";
import { expect } from "chai";
import type { ZoneSettings } from "../../../src/health/host/zones/watched-zones.js";
import { reservePort } from "../../support/ports.js";
import { procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";
import { ZoneLab, zoneFile } from "./zone-lab.js";

const ten = Array.from({ length: 10 }, (_, i) => `z${i}`);
const listOf = (names: string[]): string =>
  `zone:\n${names.map((name) => `  - domain: ${name}.test\n`).join("")}`;

describe("the health check of a signer with many zones", function () {
  this.timeout(120_000);
  const step = procedure();
  const ds = new Map<string, string>();
  let lab: ZoneLab, signer: string, secondary: string, resolver: string;

  /** The causes of the zones that have one. */
  async function check(more: ZoneSettings = {}): Promise<Record<string, string>> {
    const zones = [...ten, "new"].map((name) => `${name}.test`);
    const settings = Object.assign({ zones, secondaries: [secondary], resolver }, more);
    const causes = Object.entries(await lab.check(settings));
    return Object.fromEntries(causes.filter(([, cause]) => cause !== "valid"));
  }
  const statesOf = (name: string): unknown =>
    lab.run.facts.zones.find(({ watched }) => watched.zone === `${name}.test.`)?.states;

  async function serves(server: string, names: string[]): Promise<void> {
    const [host, port] = server.split("@");
    const query = `kdig +tcp +short @${host} -p ${port} ${names.map((one) => `${one}.test SOA`).join(" ")}`;
    const count = async (): Promise<number> => (await lab.shell(query)).split("\n").length;
    await until(`${server} serves its zones`, async () => (await count()) === names.length, 60_000);
  }

  async function sign(names: string[], unloaded: string[] = []): Promise<void> {
    for (const name of names) await lab.put(`${name}.test.zone`, zoneFile(1));
    const template = `    dnssec-signing: on\n    acl: all\n    zonefile-load: difference-no-serial\n    journal-content: all\n`;
    const acl = "acl:\n  - id: all\n    action: transfer";
    await lab.start("signer", signer, template + listOf([...names, ...unloaded]), acl);
    await serves(signer, names);
  }

  async function publish(names: string[]): Promise<void> {
    const template = "    zonefile-load: none\n    journal-content: none\n    master: signer\n";
    await lab.stop("secondary");
    // Its timers would postpone the transfers.
    await rm(`${lab.dir}/secondary`, { recursive: true, force: true });
    const remote = `remote:\n  - id: signer\n    address: ${signer}`;
    await lab.start("secondary", secondary, template + listOf(names), remote);
    await serves(secondary, names);
  }

  /** Each zone gets its first DS record, unless `changes` has other records. */
  async function delegate(changes: Record<string, string> = {}): Promise<void> {
    const records = ten.map((name) => changes[name] ?? `${name} NS ns.invalid.\n${ds.get(name)}`);
    await lab.put("test.zone", zoneFile(1, ...records));
    await lab.start("parent", resolver, "    journal-content: none\nzone:\n  - domain: test");
  }
  const unsigned = (name: string): string => `${name} NS ns.invalid.`;
  const wrong = (name: string): string => `${unsigned(name)}\n${name} DS 1 13 2 ${"ab".repeat(32)}`;

  async function loseKeys(name: string): Promise<void> {
    await lab.shell(`knotc -c signer.conf -b -f zone-purge +kaspdb +journal ${name}.test`);
    await lab.shell(`keymgr -c signer.conf ${name}.test list | cut -d ' ' -f 1 |
      xargs -r -n 1 keymgr -c signer.conf ${name}.test delete`);
  }

  before(async () => {
    lab = new ZoneLab();
    const address = async (): Promise<string> => `127.0.0.1@${await reservePort()}`;
    [signer, secondary, resolver] = [await address(), await address(), await address()];
    await sign(ten);
    for (const name of ten) ds.set(name, await lab.shell(`keymgr -c signer.conf ${name}.test ds`));
    await publish(ten);
    await delegate();
    expect(await check()).to.deep.equal({});
  });
  after(() => lab?.close());

  step("has no urgent finding for a fault at one parent, unless the zone is marked", async () => {
    await delegate({ z0: wrong("z0"), z1: unsigned("z1") });
    expect(await check()).to.deep.equal({ "z0.test": "parent-fault", "z1.test": "parent-fault" });
    expect(lab.run.findings).to.deep.equal([]);
    expect(await check({ important: ["Z0.test"] })).to.deep.equal({
      "z0.test": "ds-mismatch",
      "z1.test": "parent-fault",
    });
    await delegate({ z0: wrong("z0"), z1: "" });
    expect(await check()).to.include({ "z1.test": "parent-fault" });
  });

  step("fails the zones if many parents have a fault, or none answers", async () => {
    await delegate({ z0: wrong("z0"), z1: unsigned("z1"), z2: unsigned("z2") });
    expect(await check()).to.deep.equal({
      "z0.test": "ds-mismatch",
      "z1.test": "ds-gone",
      "z2.test": "ds-gone",
    });
    await lab.stop("parent");
    expect(await check()).to.include({ "z9.test": "ds-unchecked" });
    await delegate();
    expect(await check()).to.deep.equal({ "z0.test": "recovering" });
  });

  step("does not fail a new zone that lacks its data, its secondary or its parent", async () => {
    await sign(ten, ["new"]);
    await publish(ten);
    await until(
      "Knot has given up on the zone",
      async () => (await check())["new.test"] !== "loading",
    );
    expect(await check()).to.include({ "new.test": "not-served" });
    await sign([...ten, "new"]);
    await publish(ten);
    expect(await check()).to.include({ "new.test": "not-served" });
    await publish([...ten, "new"]);
    expect(await check()).to.not.have.property("new.test");
  });

  step("reports a removed zone as urgent only while it is served with a DS record", async () => {
    await sign(ten.slice(0, 9));
    expect(await check()).to.include({ "z9.test": "removed", "new.test": "removed" });
    expect(await check({ maxLag: "0s" })).to.include({
      "z9.test": "still-served",
      "new.test": "removed",
    });
    expect(statesOf("z9")).to.deep.equal(["remains", "remains"]);
    await publish(ten.slice(0, 9));
    expect(await check({ maxLag: "0s" })).to.include({ "z9.test": "removed" });
    expect(statesOf("z9")).to.deep.equal(["cleared", "remains"]);
    expect(statesOf("new")).to.deep.equal(["cleared", "cleared"]);
    expect(lab.run.findings).to.deep.equal([]);
  });

  step("clears no server of a removed zone while that server or the signer is down", async () => {
    await Promise.all(["secondary", "parent"].map((name) => lab.stop(name)));
    expect(await check()).to.include({ "new.test": "removed" });
    expect(statesOf("new")).to.deep.equal(["unchecked", "unchecked"]);
    await publish(ten.slice(0, 9));
    await delegate();
    await lab.stop("signer");
    expect(await check()).to.include({ "new.test": "removed" });
    expect(statesOf("new")).to.deep.equal(["unchecked", "unchecked"]);
  });

  step("watches a returning zone again, whose DS record may have gone meanwhile", async () => {
    await sign(ten.slice(0, 8));
    await delegate({ z8: "" });
    expect(await check()).to.include({ "z8.test": "removed" });
    await sign(ten);
    await loseKeys("z8");
    await sign(ten);
    await publish(ten);
    expect(await check()).to.deep.equal({ "z0.test": "recovering", "new.test": "removed" });
  });

  step("fails a zone whose keys the signer has replaced while its DS record stayed", async () => {
    await loseKeys("z5");
    await sign(ten);
    await publish(ten);
    expect([await check(), await check()].map((one) => one["z5.test"])).to.deep.equal([
      "ds-mismatch",
      "ds-mismatch",
    ]);
  });
});
