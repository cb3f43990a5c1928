/** @module Knot signs with each algorithm and rolls from one to another, and the audit finds every signature's record. */
import { expect } from "chai";
import { createReadStream, readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { rrsigOf, zoneRecords } from "../../../src/dns/master-file.js";
import type { ZoneReport } from "../../../src/api/audit.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { Knot, zone } from "../../support/knot.js";
import { procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";
import { auditAndClose } from "../../support/final-audit.js";
import { smallZone } from "../../support/small-zone.js";

describe("Knot, with its keys in the cluster,", function () {
  this.timeout(300_000);
  let cluster: TestCluster;

  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2 });
  });
  after("leaves a clean history", () => auditAndClose(cluster));

  const listed = (): Promise<{ keyId: string; algorithm: string }[]> =>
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

  describe("with its default policy", () => {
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

  describe("with other algorithms", () => {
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
});
