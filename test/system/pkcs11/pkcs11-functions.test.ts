/** @module What PKCS#11 has beside signing, with real nodes: decryption, objects, pkcs11-tool's own tests, Cascade's calls, a dying daemon, and logouts. */
import { randomBytes, generateKeyPairSync } from "node:crypto";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { writeFile } from "node:fs/promises";
import { expect } from "chai";
import type { HsmClient, KeyInfo } from "../../../src/client/index.js";
import type { OpName } from "../../../src/pkcs11-bridge/rpc/ops.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { auditAndClose } from "../../support/final-audit.js";
import { succeed, run } from "../../support/run.js";
import { leaksIn } from "../../support/needles.js";
import { compile } from "../../support/compile.js";
import { needs, slow } from "../../support/needs.js";
import type { FrameProxy } from "../../support/frame-proxy.js";
import { Chance } from "../../support/random.js";
import { buildApplication, SignLoop, type SignLoopOptions } from "../../support/sign-loop.js";
import { until } from "../../support/until.js";
import { isSlow, runsAll } from "../../support/slow.js";
import { proxyDaemon } from "../../support/watched-module.js";
import { lockAfterLogout } from "../../support/prepare.js";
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

  describe("serves an application that", function () {
    this.timeout(isSlow ? 1_800_000 : 400_000);
    let program: string;
    let key: KeyInfo;
    let proxy: FrameProxy;
    let throughProxy: NodeJS.ProcessEnv;
    let client: HsmClient;

    before(async () => {
      await lockAfterLogout(cluster);
      await cluster.processes.stop("pkcs11d");
      await cluster.startDaemon();
      // Longer than a busy machine takes to start a daemon.
      cluster.env["THSM_PKCS11_TIMEOUT"] = "120";
      ({ proxy, env: throughProxy } = await proxyDaemon(cluster));
      client = await cluster.client();
      // The application signs with the first key that it finds.
      for (const { keyId } of await client.keys("dns")) await client.destroyKey(keyId);
      [program, key] = await Promise.all([
        buildApplication(cluster, "sign-loop"),
        client.generateKey({ token: "dns", label: "demo", modulusBits: 1024 }),
      ]);
    });
    afterEach(() => {
      proxy.hooks = {};
    });
    after(async () => {
      proxy.close();
      await client.close();
    });

    /** Starts an application that makes 200 signatures through the proxy, as `goOn` allows. */
    function startWatched(file: string, options: SignLoopOptions = {}): SignLoop {
      const usual = { ...cluster.env };
      Object.assign(cluster.env, throughProxy);
      const loop = new SignLoop(cluster, program, key, 200, file, {
        ...options,
        pauseMs: Infinity,
      });
      Object.assign(cluster.env, usual);
      return loop;
    }

    it("gets all of 200 signatures although the daemon is killed five times", async () => {
      const loop = startWatched("signatures");
      // It cannot pass the next death before that is prepared.
      loop.goOn(10);
      for (const [i, count] of [10, 40, 70, 100, 130].entries()) {
        const pid = await cluster.pidOf("pkcs11d");
        let isDead = false;
        const survives = (op: OpName): boolean => {
          if (isDead || op !== "sign" || loop.count < count) return true;
          process.kill(pid, "SIGKILL");
          isDead = true;
          return false;
        };
        // The request and the answer get lost in turn.
        proxy.hooks =
          i % 2 === 0 ? { onRequest: (op) => void survives(op) } : { onReply: survives };
        loop.goOn(30);
        await until("a signature is interrupted", () => isDead || loop.child.exitCode !== null);
        await cluster.kill("pkcs11d");
        expect(loop.child.exitCode, loop.said).to.equal(null);
        expect(loop.count, "the interrupted call still waits").to.equal(count);
        await cluster.startDaemon();
      }
      loop.goOn(40);
      expect(await loop.end(), loop.said).to.equal(0);
      expect(loop.count).to.equal(200);
      expect(loop.wrong).to.deep.equal([]);
    });

    it("has each operation carried out exactly once, at whatever point the daemon crashes", async () => {
      writeFileSync(cluster.path("data"), "data");
      const login = ["--module", cluster.module, "--token-label", "dns", "--pin", cluster.pin];
      const env = { ...cluster.env, ...throughProxy };
      const moments = runsAll
        ? (["the request", "the answer"] as const)
        : (["the answer"] as const);
      const chance = new Chance("deaths");

      /** Runs pkcs11-tool, and kills the daemon once: some time after the request, or when its answer is ready. */
      async function dying(op: OpName, after: "the request" | "the answer", ...what: string[]) {
        const pid = await cluster.pidOf("pkcs11d");
        let isDead = false;
        const die = (): false => {
          process.kill(pid, "SIGKILL");
          isDead = true;
          return false;
        };
        proxy.hooks = {
          onRequest: (one) => {
            if (one !== op || isDead || after === "the answer") return;
            setTimeout(die, chance.below(op === "generate-restricted" ? 1500 : 60));
          },
          onReply: (one) => isDead || one !== op || after === "the request" || die(),
        };
        const running = run("pkcs11-tool", [...login, ...what], { env });
        await until(`${op} is interrupted`, () => isDead);
        proxy.hooks = {};
        // Until it is gone.
        await cluster.kill("pkcs11d");
        await cluster.startDaemon();
        const { code, text } = await running;
        const log = (await cluster.log("pkcs11d")).split("\n").slice(-20).join("\n");
        expect(code, `${op}, killed after ${after}: ${text}${log}`).to.equal(0);
      }

      // Another key's random id may also start with this byte.
      const keys = async (): Promise<number> =>
        (await client.keys("dns")).filter(({ id }) => Buffer.of(0x77).equals(id)).length;
      const objects = async (): Promise<number> =>
        (await client.objects("dns")).filter(({ kind }) => kind === "data").length;
      for (let round = 0; round < (isSlow ? 20 : 1); round++) {
        for (const after of moments) {
          const make = ["--keypairgen", "--key-type", "rsa:1024", "--id", "77"];
          await dying("generate-restricted", after, ...make);
          await until("there is one key", async () => (await keys()) === 1);
          await dying("destroy", after, "--delete-object", "--type", "privkey", "--id", "77");
          // Of two one would be left.
          await until("there is no key", async () => (await keys()) === 0);

          const label = ["--type", "data", "--label", "once"];
          await dying("store", after, "--write-object", cluster.path("data"), ...label);
          await until("there is one object", async () => (await objects()) === 1);
          await dying("destroy", after, "--delete-object", ...label);
          await until("there is no object", async () => (await objects()) === 0);
        }
      }
    });

    const locks = async (): Promise<number> =>
      (await cluster.log("pkcs11d")).split("identity locked").length - 1;

    it("can log out without disturbing another application, and the last logout locks the client's identity", async () => {
      const one = new SignLoop(cluster, program, key, 5, "one", { logsOut: true });
      await until("one is ready", () => one.said.includes("ready"));
      // Not sooner: the last program of the test before may still have been on its way out.
      const before = await locks();
      const other = startWatched("other", { logsOut: true });
      await other.signs(6);
      // Stopped nodes keep the other's next request in flight throughout the logout.
      const nodes = await Promise.all(["n1", "n2", "n3"].map((name) => cluster.pidOf(name)));
      let hasAsked = false;
      proxy.hooks = { onRequest: (op) => void (hasAsked ||= op === "sign") };
      for (const pid of nodes) process.kill(pid, "SIGSTOP");
      try {
        other.goOn(194);
        await until("the other asks for a signature", () => hasAsked);
        one.goOn();
        await until("one is logged out", () => one.said.includes("out"));
        expect(other.child.exitCode, other.said).to.equal(null);
        expect(other.count, "the other's call still waits").to.equal(6);
      } finally {
        for (const pid of nodes) process.kill(pid, "SIGCONT");
      }
      // It is refused after its own logout (sign-loop.c), and the other is not.
      await until("the other has signed on", () => other.said.includes("ready"));
      expect(other.wrong).to.deep.equal([]);
      expect(await locks()).to.equal(before);
      other.goOn();
      await until("the other is logged out", () => other.said.includes("out"));
      await until("the client is locked", async () => (await locks()) === before + 1);
      one.goOn();
      other.goOn();
      expect([await one.end(), await other.end()]).to.deep.equal([0, 0]);
    });

    it("dies without logging out, and still locks the client's identity", async () => {
      const loop = new SignLoop(cluster, program, key, 1_000_000, "dying");
      await until("it signs", () => loop.count > 3);
      const before = await locks();
      loop.child.kill("SIGKILL");
      await loop.end();
      await until("the client is locked", async () => (await locks()) === before + 1);
    });
  });
});
