/**
 * @module Cascade's use of the token, as a replay: no package registry has its programs. The order of the requests
 * is that of `dnst keyset`, which manages Cascade's keys. cascade-bridge.c turns them into the bridge's calls.
 */
import { spawn, type ChildProcessWithoutNullStreams } from "node:child_process";
import {
  createPublicKey,
  generateKeyPairSync,
  hash,
  randomBytes,
  verify,
  type KeyObject,
} from "node:crypto";
import { writeFile } from "node:fs/promises";
import { createInterface } from "node:readline";
import { expect } from "chai";
import { compile } from "../../support/compile.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { auditAndClose } from "../../support/final-audit.js";

type Kind = "rsa" | "ec";
const sessions = [0, 1, 2, 3];
/** RFC 5702 §3.1. */
const sha256Prefix = "3031300d060960864801650304020105000420";

class Bridge {
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #waiting = new Map<string, (result: string[]) => void>();
  readonly #ended: Promise<string>;

  constructor(cluster: TestCluster) {
    const parameters = [cluster.module, "dns", cluster.pin];
    this.#child = cluster.adopt(spawn(cluster.path("bridge"), parameters, { env: cluster.env }));
    createInterface(this.#child.stdout).on("line", (line) => {
      const [session = "", ...result] = line.split(" ");
      this.#waiting.get(session)?.(result);
    });
    // A request to a program that has ended fails with what the program wrote.
    this.#child.stdin.on("error", () => {});
    this.#ended = this.#child.stderr.toArray().then((parts) => parts.join(""));
  }

  async request(session: number, ...words: string[]): Promise<string[]> {
    const answer = new Promise<string[]>((resolve) => this.#waiting.set(`${session}`, resolve));
    this.#child.stdin.write(`${session} ${words.join(" ")}\n`);
    return await Promise.race([answer, this.#ended.then((text) => expect.fail(text))]);
  }

  async publicKey(id: string, session = 0): Promise<KeyObject> {
    const [first = "", exponent] = await this.request(session, "get", id, "pub");
    if (exponent !== undefined) {
      const key = { kty: "RSA", n: base64url(first), e: base64url(exponent) };
      return createPublicKey({ key, format: "jwk" });
    }
    // The bridge takes only a point in a DER OCTET STRING.
    const [, x = "", y = ""] = /^044104(.{64})(.{64})$/.exec(first) ?? [];
    const key = { kty: "EC", crv: "P-256", x: base64url(x), y: base64url(y) };
    return createPublicKey({ key, format: "jwk" });
  }

  /** Signs on all sessions at once, and verifies each signature. */
  async signs(id: string, kind: Kind, key: KeyObject): Promise<void> {
    await Promise.all(
      sessions.map(async (session) => {
        const data = randomBytes(100);
        const input = `${kind === "rsa" ? sha256Prefix : ""}${hash("sha256", data)}`;
        const [hex = ""] = await this.request(session, "sign", id, kind, input);
        const options = { key, dsaEncoding: "ieee-p1363" } as const;
        expect(verify("sha256", data, options, Buffer.from(hex, "hex"))).to.equal(true);
      }),
    );
  }

  async stop(): Promise<void> {
    this.#child.kill();
    await this.#ended;
  }
}

function base64url(hex: string): string {
  return Buffer.from(hex, "hex").toString("base64url");
}

function randomHex(bytes: number): string {
  return randomBytes(bytes).toString("hex");
}

describe("a replay of the PKCS#11 calls of the DNSSEC signer Cascade", function () {
  this.timeout(300_000);
  let cluster: TestCluster, bridge: Bridge;
  const thsm = async (...parameters: string[]): Promise<string> => {
    const { code, text } = await cluster.thsm(...parameters);
    expect(code, text).to.equal(0);
    return text;
  };

  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2 });
    await compile("test/system/pkcs11/cascade-bridge.c", cluster.path("bridge"));
  });
  beforeEach(() => (bridge = new Bridge(cluster)));
  afterEach(() => bridge.stop());
  after("leaves a clean history", () => auditAndClose(cluster));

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
