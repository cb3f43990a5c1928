/** @module Knot with each algorithm, through algorithm rollovers, and with keys that `thsm knot import` has taken from its files. */
import { createReadStream, readFileSync, existsSync } from "node:fs";
import { createInterface } from "node:readline";
import { spawn } from "node:child_process";
import { mkdir, rename, rm, writeFile } from "node:fs/promises";
import { expect } from "chai";
import { rrsigOf, zoneRecords } from "../../../src/dns/master-file.js";
import type { ZoneReport } from "../../../src/audit.js";
import { findProgram } from "../../../src/base/process/find-program.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { Knot, zone } from "../../support/knot.js";
import { procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";
import { auditAndClose } from "../../support/final-audit.js";
import { smallZone } from "../../support/small-zone.js";
import { installed, needs, slow } from "../../support/needs.js";
import { succeed, type Outcome } from "../../support/run.js";

describe("Knot, with its keys in the cluster,", function () {
  this.timeout(300_000);
  let cluster: TestCluster;

  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2 });
  });
  after("leaves a clean history", () => auditAndClose(cluster));

  const listed = (): Promise<{ keyId: string; id: string; algorithm: string }[]> =>
    cluster.thsmJson("key", "list");

  /** A policy that says nothing of algorithms has Knot's default, ECDSAP256SHA256. */
  const [byDefault, ed25519] = ["", "algorithm: ed25519"];
  const rsa = (hash: string): string =>
    `algorithm: rsa${hash}\n    ksk-size: 1024\n    zsk-size: 1024`;
  let knot: Knot;
  const file = (): string => cluster.path("k", "out", `${zone}.zone`);

  async function start(policy: string): Promise<void> {
    knot = await Knot.create(cluster, { ...smallZone(4), policy });
    knot.start();
    await knot.finishSigning();
  }

  /** The algorithms of the zone's keys and signatures, which two validators like. */
  async function algorithms(): Promise<string[]> {
    await knot.validate();
    const found = readFileSync(file(), "utf8").matchAll(
      /\s(?:DNSKEY\s+25[67] 3|RRSIG\s+\S+) (\d+) /g,
    );
    return [...new Set([...found].map(([, algorithm = ""]) => algorithm))];
  }

  async function rollTo(policy: string, algorithm: string): Promise<void> {
    await knot.setPolicy(policy);
    const signings = (): number => knot.logged.split("DNSSEC, successfully signed").length - 1;
    // Each step of the rollover ends in a signing, and each must leave a valid zone.
    let seen = 0;
    const hasSignedAgain = (): boolean => signings() > seen;
    do {
      await until(`the next step towards algorithm ${algorithm}`, hasSignedAgain);
      seen = signings();
    } while ((await algorithms()).join() !== algorithm);
    expect(knot.logged).to.not.match(/ (error|warning): \[/);
  }

  async function matchesItsRecord(algorithm: string): Promise<void> {
    expect(await algorithms()).to.deep.equal([algorithm]);
    const { code, text, stdout } = await cluster.thsm("--json", "audit", "zone", file());
    expect(code, text).to.equal(0);
    const report = JSON.parse(stdout.toString("utf8")) as ZoneReport;
    expect(report.rrsigs).to.be.greaterThan(4);
    expect(report).to.deep.include({ matched: report.rrsigs, otherAlgorithms: 0, findings: [] });
    const published = report.keys.filter(({ keyTags }) => keyTags.length === 1);
    expect(published.map(({ inZone }) => inZone > 0)).to.deep.equal([true, true]);
    const lines = createInterface({ input: createReadStream(file()) });
    for await (const record of zoneRecords(lines)) {
      if (record.type !== "RRSIG") continue;
      const { signature } = rrsigOf(record);
      const explained = await cluster.thsm("audit", "explain", signature);
      expect(explained.code, explained.text).to.equal(0);
      return;
    }
    expect.fail("no RRSIG");
  }

  needs(slow).describe("with its default policy", () => {
    const step = procedure();
    after(() => knot.stop());

    step("signs with KSK and ZSK, and every signature is in the audit log", async () => {
      const earlier = new Set((await listed()).map(({ keyId }) => keyId));
      await start(byDefault);
      const keys = (await listed()).filter(({ keyId }) => !earlier.has(keyId));
      expect(keys.map(({ algorithm }) => algorithm)).to.deep.equal(["p256", "p256"]);
      await matchesItsRecord("13");
    });

    step("rolls from ECDSAP256SHA256 to ED25519", async () => {
      await rollTo(ed25519, "15");
      await matchesItsRecord("15");
    });
  });

  needs(slow).describe("with other algorithms", () => {
    afterEach(() => knot.stop());

    it("signs with RSASHA512, and every signature is in the audit log", async () => {
      await start(rsa("sha512"));
      await matchesItsRecord("10");
    });

    it("signs with ECDSAP384SHA384, and every signature is in the audit log", async () => {
      await start("algorithm: ecdsap384sha384");
      await matchesItsRecord("14");
    });

    it("rolls from RSASHA256 to ECDSAP256SHA256", async () => {
      await start(rsa("sha256"));
      await matchesItsRecord("8");
      await rollTo(byDefault, "13");
    });
  });

  needs(installed("knotd")).describe("and thsm knot import", () => {
    const step = procedure();
    const zones = ["listed.test", "a.test", "b.test"];
    let earlier: string[];
    const path = (name: string): string => cluster.path("knot", name);
    const tool = async (name: string, ...args: string[]): Promise<string> =>
      (await succeed(findProgram(name)!, ["-c", path("knot.conf"), ...args])).stdout.toString();
    const moveIn = (...flags: string[]): Promise<Outcome> =>
      cluster.thsm("knot", "import", "--socket", path("knot.sock"), ...flags);
    const generate = async (name: string, ...attributes: string[]): Promise<string> =>
      (await tool("keymgr", name, "generate", "publish=0", "active=0", ...attributes)).trim();
    const held = async (): Promise<string[]> =>
      (await listed()).filter(({ keyId }) => !earlier.includes(keyId)).map(({ id }) => id);

    async function configure(policy: string): Promise<void> {
      await writeFile(
        path("knot.conf"),
        `server:\n  rundir: ${path("")}\ndatabase:\n  storage: ${path("")}
keystore:
  - id: hsm
    backend: pkcs11
    config: "pkcs11:token=dns;pin-value=${cluster.pin} ${cluster.module}"
policy:\n  - id: own\n    ${policy}
template:
  - id: signed
    file: ${path("zone")}
    zonefile-sync: -1
    dnssec-signing: on
    dnssec-policy: own
zone:
  - domain: listed.test
    template: signed
  - domain: catalog.test
    file: ${path("catalog.zone")}
    catalog-role: interpret
    catalog-template: signed\n`,
      );
    }

    before(async () => {
      earlier = (await listed()).map(({ keyId }) => keyId);
      await mkdir(path(""));
      const apex = "$TTL 60\n@ SOA ns.invalid. host.invalid. 1 1h 1h 1w 60\n@ NS ns.invalid.\n";
      await writeFile(path("zone"), apex);
      const members = 'version TXT "2"\na.zones PTR a.test.\nb.zones PTR b.test.\n';
      await writeFile(path("catalog.zone"), apex + members);
      await configure("manual: off");
      const env = { ...process.env, ...cluster.env };
      cluster.adopt(
        spawn(findProgram("knotd")!, ["-c", path("knot.conf")], { env, stdio: "ignore" }),
      );
      await until("Knot has its socket", () => existsSync(path("knot.sock")));
      await until("Knot has loaded all zones", async () => {
        const text = await tool("knotc", "zone-status", "+serial");
        return text.match(/serial: \d/g)?.length === 4;
      });
    });

    step("imports the keys of all zones, but advises no switch while they can roll", async () => {
      const { code, text } = await moveIn();
      expect(code, text).to.equal(3);
      for (const name of zones) expect(text).to.include(name);
      expect(text).to.include("manual: on").and.not.include("catalog.test");
      expect(await held()).to.have.length(6);
    });

    step("names each key that it cannot import, and imports the others", async () => {
      await configure("manual: on");
      await tool("knotc", "-b", "reload");
      const [missing, taken] = [await generate("a.test"), await generate("a.test")];
      await rename(path(`keys/keys/${missing}.pem`), path("missing.pem"));
      await cluster.thsmJson(
        "key",
        "generate",
        "--algorithm",
        "p256",
        "--label",
        "x",
        "--id",
        taken,
      );
      await generate("b.test", "algorithm=7", "size=1024");
      const shared = await generate("a.test", "algorithm=15", "ksk=yes");
      await tool("keymgr", "b.test", "share", shared, "a.test");
      await writeFile(path("other.key"), await tool("keymgr", "listed.test", "dnskey"));
      await tool("keymgr", "b.test", "import-pub", path("other.key"));

      const { code, stdout, text } = await moveIn("--json");
      expect(code, text).to.equal(3);
      expect(
        (JSON.parse(stdout.toString()) as { problems: string[] }).problems,
        text,
      ).to.have.length(3);
      for (const part of [
        `${missing}.pem does not exist`,
        `key with the id ${taken}`,
        "--allow-short",
      ])
        expect(text).to.include(part);
      expect(await held())
        .to.include(shared)
        .and.have.length(8);
      await rename(path("missing.pem"), path(`keys/keys/${missing}.pem`));
      await tool("keymgr", "a.test", "delete", taken);
    });

    step(
      "imports only the rest when it is repeated, and Knot then signs through the token",
      async () => {
        const { code, text } = await moveIn("--allow-short");
        expect(code, text).to.equal(0);
        expect(await held()).to.have.length(10);
        const client = await cluster.client();
        const keys = await client.keys("dns").finally(() => client.close());
        expect(keys.filter(({ policy }) => policy.hashes.includes("sha1"))).to.have.length(1);
        await configure("manual: on\n    keystore: hsm");
        await rm(path("keys/keys"), { recursive: true });
        await tool("knotc", "-b", "reload");
        await tool("knotc", "-b", "zone-sign", "listed.test", "a.test");
        expect((await moveIn()).code).to.equal(0);
      },
    );

    step("fails if Knot's key database is gone", async () => {
      await rm(path("keys"), { recursive: true });
      const { code, text } = await moveIn();
      expect(text).to.include("ERR_NAME_SERVER");
      expect(code).to.equal(2);
    });
  });
});
