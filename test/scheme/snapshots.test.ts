/** @module Copies of a memory snapshot share the state of OpenSSL's generator. Their nonces must still differ. */
import crypto from "node:crypto";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { expect } from "chai";
import { dealFrostKey, FrostKey } from "../../src/scheme/frost/frost.js";
import { encodeMessage, ShareSigner } from "../../src/scheme/index.js";
import { testKey } from "../support/keys.js";
import { replacements } from "../support/replace.js";
import { toHex } from "./support.js";

/** The signer's commitment to its nonces for this message. */
type Commit = (text: string) => string;

const signers: Record<string, () => Promise<Commit>> = {
  "an Ed25519 signature": async () => {
    const dealt = dealFrostKey(3, 2);
    const signer = new FrostKey(dealt.record).signer(dealt.secretOf(1));
    const attempt = { request: "0".repeat(64), parties: [1, 2] };
    return (text) => toHex(signer.open?.([Buffer.from(text)], attempt, 0)[0]?.word ?? Buffer.of());
  },
  "an RSA share proof": () => {
    const { group, shares } = testKey(1024);
    if (shares[0] === undefined) throw new Error("no share");
    const signer = new ShareSigner(group, shares[0]);
    return Promise.resolve((text) => {
      const data = crypto.createHash("sha256").update(text).digest();
      const message = encodeMessage(group, { encoding: "pkcs1v15", hash: "sha256", data });
      const proof = signer.prove(message, { keyId: "0".repeat(32), epoch: 0 });
      // v' depends on the nonce alone.
      return toHex(proof.subarray(1, 1 + group.modulusLength));
    });
  },
};

for (const [name, makeSigner] of Object.entries(signers)) {
  describe(`after a VM snapshot is restored, the nonces of ${name}`, () => {
    const replace = replacements();
    afterEach(syncBuiltinESMExports);

    /** Makes OpenSSL's generator and the named sources repeat their output. */
    function freeze(...sources: readonly ("kernel" | "clock")[]): void {
      replace.value(crypto, "randomBytes", (length: number) => Buffer.alloc(length, 7));
      if (sources.includes("kernel")) {
        replace.value(fs, "readSync", () => {
          throw new Error("no device");
        });
      }
      if (sources.includes("clock")) {
        replace.value(Date, "now", () => 1);
        replace.value(process.hrtime, "bigint", () => 1n);
      }
      syncBuiltinESMExports();
    }

    it("differ even if only the kernel's random generator differs", async () => {
      const commit = await makeSigner();
      freeze("clock");
      expect(commit("one")).to.not.equal(commit("one"));
    });

    it("differ even if only the clock differs", async () => {
      const commit = await makeSigner();
      freeze("kernel");
      expect(commit("one")).to.not.equal(commit("one"));
    });

    it("differ even if only the message differs", async () => {
      const commit = await makeSigner();
      freeze("kernel", "clock");
      expect(commit("one"), "every source is frozen").to.equal(commit("one"));
      expect(commit("one")).to.not.equal(commit("two"));
    });
  });
}
