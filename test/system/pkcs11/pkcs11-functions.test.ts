/** @module What PKCS#11 has beside signing, with real nodes: decryption, objects, pkcs11-tool's own tests, and Cascade's calls. */
import { randomBytes, generateKeyPairSync } from "node:crypto";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { writeFile } from "node:fs/promises";
import { expect } from "chai";
import { TestCluster } from "../../support/dev-cluster.js";
import { auditAndClose } from "../../support/final-audit.js";
import { succeed } from "../../support/run.js";
import { leaksIn } from "../../support/needles.js";
import { compile } from "../../support/compile.js";
import { needs, slow } from "../../support/needs.js";
import { Bridge, randomHex } from "./cascade-bridge.js";

describe("the PKCS#11 module on a real cluster", function () {
  this.timeout(300_000);
  let cluster: TestCluster;
  const message = randomBytes(20);

  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2 });
    const keygen = ["--keypairgen", "--key-type", "rsa:1024", "--id", "0d", "--usage-decrypt"];
    const opener = await cluster.pkcs11Tool(...keygen, "--label", "opener");
    expect(opener.code, opener.text).to.equal(0);
    // pkcs11-tool --test signs SHA-1, raw blocks and what is no DigestInfo with every key that it finds.
    const anything = ["--allow-sha1", "--allow-opaque", "--allow-raw"];
    const bits = ["--label", "signer", "--bits", "1024", "--id", "05"];
    const signer = await cluster.thsm("key", "generate", ...bits, ...anything);
    expect(signer.code, signer.text).to.equal(0);
    const read = ["--read-object", "--type", "pubkey", "--id", "0d", "-o", cluster.path("0d.der")];
    expect((await cluster.pkcs11Tool(...read)).code).to.equal(0);
    writeFileSync(cluster.path("plain"), message);
    const [der, pem] = [cluster.path("cert.der"), cluster.path("cert.pem")];
    const request = ["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=test"];
    await succeed("openssl", [...request, "-keyout", cluster.path("tls.key"), "-out", pem]);
    await succeed("openssl", ["x509", "-in", pem, "-outform", "DER", "-out", der]);
  });
  after("leaves a clean history", () => auditAndClose(cluster));

  for (const [mechanism, openssl, tool] of [
    ["RSA-PKCS", ["rsa_padding_mode:pkcs1"], []],
    [
      "RSA-PKCS-OAEP",
      ["rsa_padding_mode:oaep", "rsa_oaep_md:sha256", "rsa_mgf1_md:sha256"],
      ["--hash-algorithm", "SHA256", "--mgf", "MGF1-SHA256"],
    ],
  ] as const) {
    it(`decrypts what OpenSSL encrypts with ${mechanism}, and does not disclose the plaintext`, async () => {
      const [plain, cipher] = [cluster.path("plain"), cluster.path("cipher")];
      const key = ["-pubin", "-keyform", "DER", "-inkey", cluster.path("0d.der")];
      const options = openssl.flatMap((one) => ["-pkeyopt", one]);
      const files = ["-in", plain, "-out", cipher];
      const made = await cluster.run(
        "openssl",
        "pkeyutl",
        "-encrypt",
        ...key,
        ...files,
        ...options,
      );
      expect(made.code, made.text).to.equal(0);
      const opened = cluster.path("opened");
      const way = ["-m", mechanism, "--input-file", cipher, "--output-file", opened, ...tool];
      const { code, text } = await cluster.pkcs11Tool("--decrypt", "--id", "0d", ...way);
      expect(code, text).to.equal(0);
      expect(readFileSync(opened).equals(message)).to.equal(true);
      // On record like a signature, but neither the ciphertext nor what is in it.
      const record = cluster.path(`history-${mechanism}`);
      const exported = await cluster.thsm("audit", "export", record);
      expect(exported.code, exported.text).to.equal(0);
      const entries = readdirSync(record, { recursive: true, withFileTypes: true });
      const texts = entries.flatMap((one) =>
        one.isFile() ? [readFileSync(join(one.parentPath, one.name), "utf8")] : [],
      );
      const history = texts.join("");
      expect(history).to.contain("decrypt");
      // The record of the key has its modulus, which is encoded as a ciphertext would be.
      const control = readFileSync(cluster.path("0d.der")).subarray(-64, -16);
      const sought = { ciphertext: readFileSync(cipher), message, control };
      expect(leaksIn(history, sought)).to.deep.equal(["control"]);
    });
  }

  it("passes pkcs11-tool's own tests to their end", async () => {
    const { code, text } = await cluster.pkcs11Tool("--test");
    expect(code, text).to.equal(0);
    expect(text).to.contain("No errors");
  });

  it("keeps certificates, data objects and changed labels across a restart of the whole cluster", async () => {
    const certificate = cluster.path("cert.der");
    const writing = ["--write-object", certificate, "--type", "cert", "--id", "05"];
    const written = await cluster.pkcs11Tool(...writing, "--label", "certificate");
    expect(written.code, written.text).to.equal(0);
    // Data objects go on record, so this must differ from the message that other tests look for there.
    const notes = randomBytes(20);
    writeFileSync(cluster.path("notes"), notes);
    const data = ["--write-object", cluster.path("notes"), "--type", "data"];
    const more = ["--label", "notes", "--application-label", "app"];
    const noted = await cluster.pkcs11Tool(...data, ...more);
    expect(noted.code, noted.text).to.equal(0);
    const naming = ["--set-id", "0505", "--type", "privkey", "--id", "05"];
    const named = await cluster.pkcs11Tool(...naming);
    expect(named.code, named.text).to.equal(0);

    await cluster.down();
    await cluster.up();

    const { text } = await cluster.pkcs11Tool("--list-objects");
    expect(text).to.contain("certificate").and.contain("notes").and.contain("0505");
    const back = cluster.path("back");
    const reading = ["--read-object", "--type", "cert", "--id", "05", "--output-file", back];
    const read = await cluster.pkcs11Tool(...reading);
    expect(read.code, read.text).to.equal(0);
    expect(readFileSync(back).equals(readFileSync(certificate))).to.equal(true);
    const dataBack = ["--read-object", "--type", "data", "--label", "notes", "-o", back];
    expect((await cluster.pkcs11Tool(...dataBack)).code).to.equal(0);
    expect(readFileSync(back).equals(notes)).to.equal(true);
    for (const which of [
      ["cert", "--id", "05"],
      ["data", "--label", "notes"],
    ]) {
      const gone = await cluster.pkcs11Tool("--delete-object", "--type", ...which);
      expect(gone.code, gone.text).to.equal(0);
    }
    const after = await cluster.pkcs11Tool("--list-objects");
    expect(after.text).not.to.contain("certificate").and.not.contain("notes");
  });

  it("takes certificates from p11tool, and refuses to import a private key", async () => {
    const pem = cluster.path("cert.pem");
    const write = ["--write", "--load-certificate", pem, "--label", "gnutls", "pkcs11:token=dns"];
    const written = await cluster.p11tool(...write);
    expect(written.code, written.text).to.equal(0);
    expect((await cluster.p11tool("--list-all", "pkcs11:token=dns")).text).to.contain("gnutls");
    const importing = [
      "--write-object",
      cluster.path("tls.key"),
      "--type",
      "privkey",
      "--id",
      "09",
    ];
    const refused = await cluster.pkcs11Tool(...importing);
    expect(refused.text).to.contain("CKR_ATTRIBUTE_VALUE_INVALID");
    expect(await cluster.log("pkcs11d")).to.contain(
      "the application tried to import a private key",
    );
  });

  // These come last, because pkcs11-tool --test uses every key of the token.
  needs(slow).describe("in a replay of the calls of the DNSSEC signer Cascade", () => {
    let bridge: Bridge;
    const thsm = async (...parameters: string[]): Promise<string> => {
      const { code, text } = await cluster.thsm(...parameters);
      expect(code, text).to.equal(0);
      return text;
    };

    before(async () => {
      await compile("test/system/pkcs11/cascade-bridge.c", cluster.path("bridge"));
    });
    beforeEach(() => (bridge = new Bridge(cluster)));
    afterEach(() => bridge.stop());

    for (const [algorithm, kind, tag] of [
      ["RSASHA256", "rsa", 16598],
      ["ECDSAP256SHA256", "ec", 50714],
    ] as const) {
      it(`generates, exports and relabels a key for ${algorithm}, and signs with it`, async () => {
        const [id, label] = [randomHex(20), `example.com-${tag}-zsk`];
        await bridge.request(0, "create", id, kind, randomHex(32), randomHex(32));
        const key = await bridge.publicKey(id, 1);
        await bridge.request(2, "activate", id, "priv");
        await bridge.request(1, "rename", id, "pub", `${label}-pub`);
        await bridge.request(0, "rename", id, "priv", `${label}-pri`);
        await bridge.signs(id, kind, key);

        // The first requests after a restart all find that nobody is logged in.
        await bridge.stop();
        bridge = new Bridge(cluster);
        await bridge.signs(id, kind, key);

        // The bridge has no request that destroys a key.
        await thsm("key", "destroy", `${label}-pri`);
        expect(await thsm("key", "list")).not.to.include(label);
      });
    }

    it("signs with an imported key, and keeps its handles when the daemon restarts", async () => {
      const { privateKey, publicKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
      const [id, file] = [randomHex(20), cluster.path("old.pem")];
      await writeFile(file, privateKey.export({ type: "pkcs8", format: "pem" }), { mode: 0o600 });
      await thsm("key", "import", "--label", "old", "--id", id, file);
      expect((await bridge.publicKey(id)).equals(publicKey)).to.equal(true);
      await bridge.signs(id, "ec", publicKey);
      await cluster.kill("pkcs11d");
      await cluster.startDaemon();
      await bridge.signs(id, "ec", publicKey);
    });
  });
});
