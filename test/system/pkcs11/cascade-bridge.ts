/** @module Drives cascade-bridge.c, which makes the PKCS#11 calls of the DNSSEC signer Cascade. */
import { spawn, type ChildProcessWithoutNullStreams } from "node:child_process";
import { createPublicKey, hash, randomBytes, verify, type KeyObject } from "node:crypto";
import { createInterface } from "node:readline";
import { expect } from "chai";
import type { TestCluster } from "../../support/dev-cluster.js";

type Kind = "rsa" | "ec";
const sessions = [0, 1, 2, 3];
/** RFC 5702 §3.1. */
const sha256Prefix = "3031300d060960864801650304020105000420";

export class Bridge {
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

export function randomHex(bytes: number): string {
  return randomBytes(bytes).toString("hex");
}
