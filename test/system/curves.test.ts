/**
 * @module P-256 and Ed25519 keys as their operator has them: Knot signs and rolls with them, OpenSSL verifies what `thsm`
 * signs, and the audit knows every signature again.
 */
import { expect } from "chai";
import { randomBytes } from "node:crypto";
import { createReadStream, readFileSync, writeFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import type { HsmClient, KeyInfo } from "../../src/client/index.js";
import type { ZoneReport } from "../../src/index.js";
import { rrsigOf, zoneRecords } from "../../src/dns/master-file.js";
import { TestCluster } from "../e2e/cluster.js";
import { Knot, zone } from "../e2e/knot.js";
import { approveAll } from "./new-nodes.js";
import { signText } from "./sign-text.js";
import { until } from "../support/until.js";

interface Listed {
  readonly keyId: string;
  readonly algorithm: string;
  readonly label: string;
}

describe("elliptic keys on a cluster", function () {
  this.timeout(300_000);
  let cluster: TestCluster;

  before(async () => {
    cluster = await TestCluster.start();
  });
  after(() => cluster.close());

  describe("Knot", () => {
    /** A policy that says nothing of algorithms has Knot's default, ECDSAP256SHA256. */
    const [byDefault, ed25519] = ["", "algorithm: ed25519"];
    const rsa = (hash: string): string =>
      `algorithm: rsa${hash}\n    ksk-size: 1024\n    zsk-size: 1024`;
    let knot: Knot;
    const file = (): string => cluster.path("k", "out", `${zone}.zone`);

    async function start(policy: string): Promise<void> {
      knot = await Knot.create(cluster, { kskSize: 1024, zskSize: 1024, delegations: 4, policy });
      knot.start();
      await knot.waitFor(/control, binding/);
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
      await until(`the zone has keys of algorithm ${algorithm} only`, async () => {
        // Each step of it is valid; two validators at once would hold Knot up.
        await sleep(500);
        const now = await algorithms();
        return now.length === 1 && now[0] === algorithm;
      });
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

    it("signs with its default policy, KSK and ZSK, and every signature has its record", async () => {
      await start(byDefault);
      const keys = await cluster.thsmJson<Listed[]>("key", "list");
      expect(keys.map(({ algorithm }) => algorithm)).to.deep.equal(["p256", "p256"]);
      await matchesItsRecord("13");
    });

    it("rolls from ECDSAP256SHA256 to ED25519", async () => {
      await rollTo(ed25519, "15");
      await matchesItsRecord("15");
      await knot.stop();
    });

    it("signs with RSASHA512, and every signature has its record", async () => {
      await start(rsa("sha512"));
      await matchesItsRecord("10");
      await knot.stop();
    });

    it("rolls from RSASHA256 to ECDSAP256SHA256", async () => {
      await start(rsa("sha256"));
      await matchesItsRecord("8");
      await rollTo(byDefault, "13");
      await knot.stop();
    });
  });

  describe("thsm", () => {
    for (const [called, algorithm, verify] of [
      ["15", "ed25519", ["pkeyutl", "-verify", "-rawin", "-pubin", "-inkey", "PEM", "-sigfile"]],
      ["ECDSAP256SHA256", "p256", ["dgst", "-sha256", "-verify", "PEM", "-signature"]],
    ] as const) {
      it(`makes a key called ${called}, and OpenSSL verifies what it signs`, async () => {
        const data = cluster.path("data");
        const [pem, signature] = [`${data}.pem`, `${data}.sig`];
        const made = ["--algorithm", called, "--label", algorithm];
        const { keyId } = await cluster.thsmJson<Listed>("key", "generate", ...made);
        const keys = await cluster.thsmJson<Listed[]>("key", "list");
        expect(keys.find((key) => key.keyId === keyId)).to.deep.include({
          algorithm,
          label: algorithm,
        });
        writeFileSync(pem, (await cluster.thsm("key", "show", algorithm, "--pem")).stdout);
        // As long as what an Ed25519 key signs may be.
        writeFileSync(data, randomBytes(24 * 1024));
        const signed = await cluster.thsm("sign", "--key", algorithm, "-o", signature, data);
        expect(signed.code, signed.text).to.equal(0);
        const command = verify.map((one) => (one === "PEM" ? pem : one));
        const input = algorithm === "ed25519" ? ["-in", data] : [data];
        const checked = await cluster.run("openssl", ...command, signature, ...input);
        expect(checked.code, checked.text).to.equal(0);
        const text = readFileSync(signature).toString("base64");
        const explained = await cluster.thsm("audit", "explain", text);
        expect(explained.code, explained.text).to.equal(0);
      });
    }

    it("Knot signs with a key that keeps to its zone, and nobody gets anything else signed", async () => {
      const named = ["--label", "kept", "--algorithm", "15", "--zone", zone.toUpperCase()];
      const made = await cluster.thsm("key", "generate", ...named);
      expect(made.code, made.text).to.equal(0);
      expect(made.text).to.not.contain("did not say that they keep to the key's zone");
      const shown = await cluster.thsm("key", "show", "kept");
      expect(shown.text).to.match(new RegExp(`^zone +${zone}\\.$`, "m"));
      const client = await cluster.client();
      const key = (await client.keys("dns")).find(({ label }) => label === "kept");
      await client.close();
      if (key === undefined) throw new Error("no key");
      const policy = "algorithm: ed25519";
      const knot = await Knot.create(cluster, {
        kskSize: 0,
        zskSize: 0,
        delegations: 4,
        policy,
        key,
      });
      knot.start();
      expect(await knot.finishSigning()).to.be.above(4);
      await knot.stop();
      writeFileSync(cluster.path("data"), "a text");
      const refused = await cluster.thsm("sign", "--key", "kept", cluster.path("data"));
      const why = `the key signs record sets of ${zone}. only, and this is no record set`;
      expect([refused.code, refused.text.includes(why)], refused.text).to.deep.equal([2, true]);
    });
  });

  describe("New shares", () => {
    let client: HsmClient;
    before(async () => {
      client = await cluster.client();
    });
    after(() => client.close());

    /** Signs with the key, four at once, for as long as `work` takes and then some. */
    async function signMeanwhile(key: KeyInfo, work: () => Promise<void>): Promise<void> {
      const session = await client.openSession("dns", "meanwhile");
      const ending = new AbortController();
      let [texts, signed] = [0, 0];
      const sign = async (): Promise<void> => {
        while (!ending.signal.aborted) {
          await signText(session, key, `text ${++texts}`);
          signed += 1;
        }
      };
      const signing = Promise.all(Array.from({ length: 4 }, sign));
      // Whoever fails is heard of in the end.
      signing.catch(() => undefined);
      try {
        await work();
        const before = signed;
        await until("it signs on", () => signed > before + 20);
      } finally {
        ending.abort();
        await signing;
        await session.close();
      }
    }

    it("of an Ed25519 key come while it signs, again and again", async () => {
      const wish = { token: "dns", label: "refreshed", algorithm: "ed25519" } as const;
      const key = await client.generateKey(wish);
      await signMeanwhile(key, async () => {
        for (let epoch = 1; epoch <= 3; epoch++) {
          const [result] = await client.refreshKeys({ keyIds: [key.keyId] });
          expect(result).to.deep.equal({ keyId: key.keyId, epoch, pending: [], unconfirmed: [] });
        }
      });
    });

    it("of a P-256 key come while it signs, when it is dealt anew", async () => {
      const named = { token: "dns", label: "redealt" } as const;
      const key = await client.generateKey({ ...named, algorithm: "p256" });
      const approving = new AbortController();
      const approvals = approveAll(cluster, key.parties, approving.signal);
      await signMeanwhile(key, async () => {
        for (const nodes of [["n2", "n3", "n4", "n5"], key.parties]) {
          const wishes = [{ keyId: key.keyId, nodes, threshold: 3 }];
          const wish = { wishes, reason: nodes.join(), timeoutMs: 60_000 };
          const [result] = await client.redealKeys(wish);
          expect(result).to.deep.include({ nodes, pending: [] });
        }
      });
      approving.abort();
      await approvals;
    });
  });

  describe("In the end", () => {
    it("the history is clean", async () => {
      const { code, text } = await cluster.thsm("audit", "verify");
      expect(code, text).to.equal(0);
    });
  });
});
