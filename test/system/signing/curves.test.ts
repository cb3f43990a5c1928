/** @module Keys of each algorithm: OpenSSL verifies what `thsm` signs, Knot rolls from one to another, and signing goes on while shares change. */
import { expect } from "chai";
import { constants, createPublicKey, generateKeyPairSync, randomBytes, verify } from "node:crypto";
import { readFileSync, writeFileSync, createReadStream } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { createInterface } from "node:readline";
import type { HsmClient, KeyInfo } from "../../../src/client/index.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { Knot, zone } from "../../support/knot.js";
import { rrset } from "../../keys/limited-requests.js";
import { approveAll } from "../../support/new-nodes.js";
import { buildApplication } from "../../support/sign-loop.js";
import { signText } from "../../support/sign-text.js";
import { until } from "../../support/until.js";
import { auditAndClose } from "../../support/final-audit.js";
import { smallZone } from "../../support/small-zone.js";
import { fixture, procedure } from "../../support/steps.js";
import { findProgram } from "../../../src/base/process/find-program.js";
import { rrsigOf, zoneRecords } from "../../../src/dns/master-file.js";
import type { ZoneReport } from "../../../src/audit.js";
import { needs, slow } from "../../support/needs.js";

interface Listed {
  readonly keyId: string;
  readonly algorithm: string;
  readonly label: string;
}

describe("keys of each algorithm on a cluster", function () {
  this.timeout(300_000);
  let cluster: TestCluster;

  before(async () => {
    cluster = await TestCluster.start();
  });
  after("leaves a clean history", () => auditAndClose(cluster));

  describe("thsm", () => {
    for (const [called, algorithm, verifying] of [
      ["15", "ed25519", ["pkeyutl", "-verify", "-rawin", "-pubin", "-inkey", "PEM", "-sigfile"]],
      ["ECDSAP256SHA256", "p256", ["dgst", "-sha256", "-verify", "PEM", "-signature"]],
      ["14", "p384", ["dgst", "-sha384", "-verify", "PEM", "-signature"]],
    ] as const) {
      it(`generates a key with the algorithm name ${called}, and OpenSSL verifies the key's signatures`, async () => {
        const data = cluster.path("data");
        const [pem, signature] = [`${data}.pem`, `${data}.sig`];
        const made = ["--algorithm", called, "--label", algorithm];
        const generated = await cluster.thsm("--json", "key", "generate", ...made);
        expect(generated.code, generated.text).to.equal(0);
        expect(generated.text.includes("P-256 key needs")).to.equal(algorithm === "p256");
        expect(generated.text.includes("P-384 key needs")).to.equal(algorithm === "p384");
        const { keyId } = JSON.parse(generated.stdout.toString()) as Listed;
        expect((await cluster.thsm("key", "list")).text).not.to.include("P-256 key needs");
        const keys = await cluster.thsmJson<Listed[]>("key", "list");
        expect(keys.find((key) => key.keyId === keyId)).to.deep.include({
          algorithm,
          label: algorithm,
        });
        writeFileSync(pem, (await cluster.thsm("key", "show", algorithm, "--pem")).stdout);
        // As long as what an Ed25519 key signs may be.
        writeFileSync(data, randomBytes(64 * 1024));
        const signed = await cluster.thsm("sign", "--key", algorithm, "-o", signature, data);
        expect(signed.code, signed.text).to.equal(0);
        const command = verifying.map((one) => (one === "PEM" ? pem : one));
        const input = algorithm === "ed25519" ? ["-in", data] : [data];
        const checked = await cluster.run("openssl", ...command, signature, ...input);
        expect(checked.code, checked.text).to.equal(0);
        const text = readFileSync(signature).toString("base64");
        const explained = await cluster.thsm("audit", "explain", text);
        expect(explained.code, explained.text).to.equal(0);
      });
    }

    it("Knot signs with a key that is restricted to its zone, and other data is refused", async () => {
      const named = ["--label", "kept", "--algorithm", "15", "--zone", zone.toUpperCase()];
      const made = await cluster.thsm("key", "generate", ...named);
      expect(made.code, made.text).to.equal(0);
      expect(made.text).to.not.contain("did not confirm that they enforce the key's zone");
      const shown = await cluster.thsm("key", "show", "kept");
      expect(shown.text).to.match(new RegExp(`^zone +${zone}\\.$`, "m"));
      const client = await cluster.client();
      const key = (await client.keys("dns")).find(({ label }) => label === "kept");
      await client.close();
      if (key === undefined) throw new Error("no key");
      const policy = "algorithm: ed25519";
      const knot = await Knot.create(cluster, { ...smallZone(4), policy, key });
      knot.start();
      expect(await knot.finishSigning()).to.be.above(4);
      await knot.stop();
      writeFileSync(cluster.path("data"), "a text");
      const refused = await cluster.thsm("sign", "--key", "kept", cluster.path("data"));
      const why = `the key signs only RRsets of ${zone}., and this is not an RRset`;
      expect([refused.code, refused.text.includes(why)], refused.text).to.deep.equal([2, true]);
    });

    it("Knot signs with an Ed25519 key that has signing limits", async () => {
      const limits = ["--zone", zone, "--except-types", "cds,TYPE60", "--max-validity", "15d"];
      const made = await cluster.thsmJson<Listed>(
        "key",
        "generate",
        "--label",
        "limited",
        "--algorithm",
        "15",
        ...limits,
      );
      expect(made).to.deep.include({
        dnssecAlgorithm: 15,
        exceptTypes: ["CDS", "CDNSKEY"],
        maxValidity: 15 * 86_400,
      });
      const client = await cluster.client();
      const key = (await client.keys("dns")).find(({ keyId }) => keyId === made.keyId);
      await client.close();
      if (key === undefined) throw new Error("no key");
      const policy = "algorithm: ed25519\n    cds-cdnskey-publish: none";
      const knot = await Knot.create(cluster, { ...smallZone(4), policy, key });
      knot.start();
      expect(await knot.finishSigning()).to.be.above(4);
      await knot.stop();
    });

    it("imports a key with signing limits, for which the PKCS#11 module forwards the whole data and refuses bare digests", async () => {
      const made = await cluster.run(
        "dnssec-keygen",
        "-q",
        "-K",
        cluster.root,
        "-a",
        "14",
        "example.com",
      );
      const importing = [
        "key",
        "import",
        cluster.path(`${made.text.trim()}.private`),
        "--label",
        "data",
        "--id",
        "da7a",
        "--zone",
      ];
      expect((await cluster.thsm(...importing, "example.net")).text).to.contain(
        "the key belongs to example.com",
      );
      expect((await cluster.thsm(...importing, "example.com")).text).to.contain(
        "with ECDSAP384SHA384",
      );
      const [data, signature] = [cluster.path("rrset"), cluster.path("rrsig")];
      const sign = async (mechanism: string, bytes: Buffer): Promise<string> => {
        writeFileSync(data, bytes);
        return (
          await cluster.pkcs11Tool(
            "--sign",
            "--id",
            "da7a",
            "-m",
            mechanism,
            "-i",
            data,
            "-o",
            signature,
          )
        ).text;
      };
      const room = 65_535 - rrset(14, { records: [Buffer.of()] }).length;
      const longest = rrset(14, { records: [randomBytes(room)] });
      expect(await sign("ECDSA", randomBytes(48))).to.contain("CKR_MECHANISM_INVALID");
      expect(await sign("ECDSA-SHA384", randomBytes(48))).to.contain("CKR_DATA_INVALID");
      expect(await sign("ECDSA-SHA384", randomBytes(65_536))).to.contain("CKR_DATA_LEN_RANGE");
      expect(await sign("ECDSA-SHA384", longest)).to.not.contain("CKR_");
      const { text: key } = await cluster.thsm("key", "show", "data", "--pem");
      expect(
        verify("sha384", longest, { key, dsaEncoding: "ieee-p1363" }, readFileSync(signature)),
      ).to.equal(true);
      await cluster.thsmJson("sign", "--key", "data", data, "--out", signature);
      expect(verify("sha384", longest, key, readFileSync(signature))).to.equal(true);
    });
  });

  describe("the token", () => {
    const tool = async (
      ...parameters: string[]
    ): Promise<{ code: number | null; text: string }> => {
      const login = ["--module", cluster.module, "--login", "--pin", cluster.pin];
      return await cluster.run(
        "env",
        "THSM_PKCS11_DEBUG=1",
        "pkcs11-tool",
        ...login,
        ...parameters,
      );
    };
    const succeed = async (...parameters: string[]): Promise<string> => {
      const { code, text } = await tool(...parameters);
      expect(code, text).to.equal(0);
      return text;
    };
    const allowImport = fixture(async () => {
      const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
      writeFileSync(cluster.path("early"), privateKey.export({ type: "pkcs8", format: "der" }));
      const refused = await tool("--write-object", cluster.path("early"), "--type", "privkey");
      expect(refused.text).to.contain("allowImport = true").and.contain("thsm key import");
      const file = cluster.path("c", "client", "pkcs11d.toml");
      writeFileSync(file, `${readFileSync(file, "utf8")}\nallowImport = true\n`);
      await cluster.kill("pkcs11d");
      await cluster.startDaemon();
    });

    it("imports an RSA key from pkcs11-tool if the daemon allows it", async () => {
      await allowImport();
      const { privateKey, publicKey } = generateKeyPairSync("rsa", { modulusLength: 1024 });
      const [file, signature] = [cluster.path("rsa.der"), cluster.path("rsa.sig")];
      writeFileSync(file, privateKey.export({ type: "pkcs8", format: "der" }));
      const importing = ["--write-object", file, "--type", "privkey", "--id", "a1"];
      expect(await succeed(...importing)).to.match(/Access: +sensitive\n/);
      expect((await tool(...importing)).text).to.contain("already has this key");
      await succeed("--sign", "--id", "a1", "-m", "SHA256-RSA-PKCS", "-i", file, "-o", signature);
      expect(verify("sha256", readFileSync(file), publicKey, readFileSync(signature))).to.equal(
        true,
      );
    });

    it("imports keys from Knot's keymgr, without duplicating their public keys", async () => {
      await allowImport();
      await Knot.create(cluster, smallZone(1));
      const before = (await succeed("--list-objects", "--type", "pubkey")).split("Object").length;
      for (const [algorithm, { privateKey }] of [
        ["13", generateKeyPairSync("ec", { namedCurve: "P-256" })],
        ["14", generateKeyPairSync("ec", { namedCurve: "P-384" })],
        ["15", generateKeyPairSync("ed25519")],
      ] as const) {
        const file = cluster.path("knot.pem");
        writeFileSync(file, privateKey.export({ type: "pkcs8", format: "pem" }));
        const keymgr = [
          findProgram("keymgr") ?? "keymgr",
          "-c",
          cluster.path("k", "knot.conf"),
          zone,
        ];
        const imported = await cluster.run(
          "env",
          ...keymgr,
          "import-pem",
          file,
          `algorithm=${algorithm}`,
        );
        expect(imported.code, imported.text).to.equal(0);
      }
      const listed = await succeed("--list-objects", "--type", "pubkey");
      expect(listed.split("Object")).to.have.length(before + 3);
    });

    it("refuses an undestroyable key without a deletion delay, and reports what to set", async () => {
      const application = await buildApplication(cluster, "undestroyable");
      const { code, text } = await cluster.run(
        "env",
        "THSM_PKCS11_DEBUG=1",
        application,
        cluster.module,
        cluster.pin,
        "fixed",
      );
      expect(code, text).not.to.equal(0);
      expect(text).to.match(/CKR_ATTRIBUTE_VALUE_INVALID: .* set destroyDelayDays/);
    });

    it("generates an RSA key of an unusual size, and signs with the longest PSS salt", async () => {
      await succeed("--keypairgen", "--key-type", "rsa:1025", "--id", "a2", "--label", "odd");
      const key = createPublicKey((await cluster.thsm("key", "show", "odd", "--pem")).stdout);
      expect(key.asymmetricKeyDetails?.modulusLength).to.equal(1025);
      const [data, signature] = [cluster.path("data"), cluster.path("pss.sig")];
      writeFileSync(data, "a text");
      const pss = ["-m", "SHA256-RSA-PKCS-PSS", "--salt-len", "94", "-i", data, "-o", signature];
      await succeed("--sign", "--id", "a2", ...pss);
      const options = { key, padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: 94 };
      expect(verify("sha256", readFileSync(data), options, readFileSync(signature))).to.equal(true);
    });

    it("makes an Ed25519 session key permanent, signs messages of 0 to 65536 bytes with it, and refuses longer input", async () => {
      const client = await cluster.client();
      try {
        const bond = { owner: `${"a".repeat(32)}.1`, ends: new Date(Date.now() + 3_600_000) };
        const { keyId } = await client.generateKey({
          token: "dns",
          label: "session",
          algorithm: "ed25519",
          bond,
        });
        await client.makeKeyPermanent(keyId, { label: "permanent" });
        const key = (await client.keys("dns")).find((one) => one.keyId === keyId);
        expect(key).to.include({ label: "permanent" }).and.not.to.have.any.keys("owner", "ends");
        const publicKey = createPublicKey(
          (await cluster.thsm("key", "show", keyId, "--pem")).stdout,
        );
        const session = await client.openSession("dns", "lengths");
        const messages = [7, 0, 65_536, 9].map((length) => randomBytes(length));
        await Promise.all(
          messages.map(async (data) => {
            const signature = await session.sign({ keyId, encoding: "eddsa", data });
            expect(verify(null, data, publicKey, signature)).to.equal(true);
          }),
        );
        const endless = await cluster.thsm("sign", "--key", keyId, "/dev/zero");
        expect(endless.text).to.contain("signs at most 65536 bytes");
      } finally {
        await client.close();
      }
    });
  });

  needs(slow).describe("Knot", () => {
    const listed = (): Promise<Listed[]> => cluster.thsmJson("key", "list");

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

  needs(slow).describe("New shares", () => {
    let client: HsmClient;
    before(async () => {
      client = await cluster.client();
    });
    after(() => client.close());

    /**
     * Signs with the key, four at once, for as long as `work` takes and then some. Once new shares are active, nodes
     * idle for seconds before they erase the old ones. The signers slow down then, or they would flood the history.
     */
    async function signMeanwhile(
      key: KeyInfo,
      work: (onProgress: (progress: { step: string }) => void) => Promise<void>,
    ): Promise<void> {
      const session = await client.openSession("dns", "meanwhile");
      const ending = new AbortController();
      let [texts, signed, isSettling] = [0, 0, false];
      const sign = async (): Promise<void> => {
        while (!ending.signal.aborted) {
          await signText(session, key, `text ${++texts}`);
          signed += 1;
          await sleep(isSettling ? 1000 : 150);
        }
      };
      const signing = Promise.all(Array.from({ length: 4 }, sign));
      // Whoever fails is heard of in the end.
      signing.catch(() => undefined);
      try {
        await work(({ step }) => (isSettling = step === "active"));
        isSettling = false;
        const before = signed;
        await until("it signs on", () => signed > before + 20);
      } finally {
        ending.abort();
        await signing;
        await session.close();
      }
    }

    async function refreshEd25519(): Promise<void> {
      const wish = { token: "dns", label: "refreshed", algorithm: "ed25519" } as const;
      const key = await client.generateKey(wish);
      await signMeanwhile(key, async (onProgress) => {
        for (let epoch = 1; epoch <= 3; epoch++) {
          const [result] = await client.refreshKeys({ keyIds: [key.keyId], onProgress });
          expect(result).to.deep.equal({ keyId: key.keyId, epoch, pending: [], unconfirmed: [] });
        }
      });
    }

    async function redealP256(): Promise<void> {
      const key = await client.generateKey({ token: "dns", label: "redealt", algorithm: "p256" });
      const approving = new AbortController();
      const approvals = approveAll(cluster, key.parties, approving.signal);
      await signMeanwhile(key, async (onProgress) => {
        for (const nodes of [["n2", "n3", "n4", "n5"], key.parties]) {
          const wishes = [{ keyId: key.keyId, nodes, threshold: 3 }];
          const wish = { wishes, reason: nodes.join(), timeoutMs: 120_000, onProgress };
          const [result] = await client.redealKeys(wish);
          expect(result).to.deep.include({ nodes, pending: [] });
        }
      }).finally(() => approving.abort());
      await approvals;
    }

    // Both spend most of their time waiting for the nodes, so they run side by side.
    const outcomes = fixture(() => Promise.allSettled([refreshEd25519(), redealP256()]));

    it("of an Ed25519 key are issued repeatedly while it signs", async () => {
      const [outcome] = await outcomes();
      if (outcome.status === "rejected") throw outcome.reason;
    });

    it("of a P-256 key are issued by a redeal while it signs", async () => {
      const [, outcome] = await outcomes();
      if (outcome.status === "rejected") throw outcome.reason;
    });
  });
});
