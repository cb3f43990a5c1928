import { createHash, generateKeyPairSync, randomBytes, sign, constants } from "node:crypto";
import { expect } from "chai";
import * as fc from "fast-check";
import { verifySignature, type Encoding, type Hash } from "../../src/client/index.js";
import { privateKeyOf, testKey } from "../support/keys.js";

describe("the client's RSA signature verification", () => {
  const key = testKey(1024);
  const privateKey = privateKeyOf(key);
  const jwk = privateKey.export({ format: "jwk" });
  const publicKey = {
    modulus: Buffer.from(jwk.n ?? "", "base64url"),
    modulusBits: 1024,
    publicExponent: Buffer.from(jwk.e ?? "", "base64url"),
  };
  const text = Buffer.from("what was signed");
  const inputOf = (
    encoding: Exclude<Encoding, "decrypt">,
    hash: Hash,
    saltLength?: number,
  ): Parameters<typeof verifySignature>[1] => ({
    encoding,
    hash,
    data: createHash(hash).update(text).digest(),
    ...(saltLength === undefined ? {} : { saltLength }),
  });

  for (const hash of ["sha1", "sha256", "sha384"] as const) {
    it(`agrees with OpenSSL on PKCS #1 v1.5 with ${hash}`, () => {
      const signature = sign(hash, text, privateKey);
      expect(verifySignature(publicKey, inputOf("pkcs1v15", hash), signature)).to.equal(true);
      expect(verifySignature(publicKey, inputOf("pss", hash), signature)).to.equal(false);
    });

    for (const saltLength of [0, 8, createHash(hash).digest().length]) {
      it(`agrees with OpenSSL on PSS with ${hash} and ${saltLength} bytes of salt`, () => {
        const padding = constants.RSA_PKCS1_PSS_PADDING;
        const signature = sign(hash, text, { key: privateKey, padding, saltLength });
        expect(verifySignature(publicKey, inputOf("pss", hash), signature)).to.equal(true);
        expect(verifySignature(publicKey, inputOf("pss", hash, saltLength), signature)).to.equal(
          true,
        );
        expect(
          verifySignature(publicKey, inputOf("pss", hash, saltLength + 1), signature),
        ).to.equal(false);
        expect(verifySignature(publicKey, inputOf("pkcs1v15", hash), signature)).to.equal(false);
      });
    }
  }

  it("agrees with OpenSSL on external keys whose size is not a multiple of 8 bits", () => {
    for (let bits = 1021; bits <= 1033; bits++) {
      const foreign = generateKeyPairSync("rsa", { modulusLength: bits });
      const { n = "", e = "" } = foreign.publicKey.export({ format: "jwk" });
      const modulus = Buffer.from(n, "base64url");
      const modulusBits = 8 * modulus.length - Math.clz32(modulus.readUInt8()) + 24;
      const theirs = { modulus, modulusBits, publicExponent: Buffer.from(e, "base64url") };
      // The highest bits are right by chance now and then.
      for (let i = 0; i < 8; i++) {
        const padding = constants.RSA_PKCS1_PSS_PADDING;
        const signature = sign("sha256", text, { key: foreign.privateKey, padding });
        expect(verifySignature(theirs, inputOf("pss", "sha256"), signature)).to.equal(true);
      }
      const signature = sign("sha256", text, foreign.privateKey);
      expect(verifySignature(theirs, inputOf("pkcs1v15", "sha256"), signature)).to.equal(true);
    }
  });

  it("rejects invalid signatures", async () => {
    const signature = sign("sha256", text, privateKey);
    const hostile = fc.oneof(
      fc.uint8Array({ maxLength: 200 }),
      fc.nat(127).map((at) => signature.map((byte, i) => (i === at ? byte ^ 1 : byte))),
      fc.constantFrom(publicKey.modulus, new Uint8Array(128), new Uint8Array(128).fill(255)),
    );
    await fc.assert(
      fc.property(hostile, fc.constantFrom("pkcs1v15", "pss"), (bytes, encoding) => {
        expect(verifySignature(publicKey, inputOf(encoding, "sha256"), bytes)).to.equal(false);
      }),
    );
  });

  it("rejects random numbers as signatures", () => {
    for (let i = 0; i < 50; i++) {
      const signature = randomBytes(128).with(0, 0);
      expect(verifySignature(publicKey, inputOf("pss", "sha256"), signature)).to.equal(false);
    }
  });
});
