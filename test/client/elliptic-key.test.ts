/** @module Private keys on P-256, P-384 and Ed25519 as programs write them: the same public key, and dealt as what it is. */
import { expect } from "chai";
import { createPublicKey, generateKeyPairSync, type KeyObject } from "node:crypto";
import { wholeOf } from "../../src/client/import/elliptic-key.js";
import { parseKeyFile } from "../../src/client/import/key-file.js";
import { schemeOfNew } from "../../src/scheme/index.js";
import { expectCode } from "../scheme/support.js";

/** RFC 8080, section 6.1, and RFC 6605, section 6.1: private key and DNSKEY. */
const published = {
  ed25519: [
    "15 (ED25519)",
    "ODIyNjAzODQ2MjgwODAxMjI2NDUxOTAyMDQxNDIyNjI=",
    "l02Woi0iS8Aa25FQkUd9RMzZHJpBoRQwAQEX1SxZJA4=",
  ],
  p256: [
    "13 (ECDSAP256SHA256)",
    "GU6SnQ/Ou+xC5RumuIUIuJZteXT2z0O/ok1s38Et6mQ=",
    "GojIhhXUN/u4v54ZQqGSnyhWJwaubCvTmeexv7bR6edbkrSqQpF64cYbcB7wNcP+e+MAnLr+Wi9xMWyQLc8NAA==",
  ],
} as const;

function bind(algorithm: string, secret: string): string {
  return `Private-key-format: v1.3\nAlgorithm: ${algorithm}\nPrivateKey: ${secret}\nCreated: 20260301120000\n`;
}

function read(
  bytes: Uint8Array | string,
  passphrase?: Uint8Array,
): ReturnType<typeof parseKeyFile> {
  return parseKeyFile(Buffer.from(bytes), passphrase);
}

describe("the import of ECDSA and Ed25519 key files", () => {
  const pairs: Record<keyof typeof published | "p384", KeyObject> = {
    ed25519: generateKeyPairSync("ed25519").privateKey,
    p256: generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey,
    p384: generateKeyPairSync("ec", { namedCurve: "P-384" }).privateKey,
  };

  for (const [kind, [algorithm, secret, dnskey]] of Object.entries(published)) {
    it(`reads BIND's ${kind} key files, and derives the DNSKEY of the RFC's example`, () => {
      const found = read(bind(algorithm, secret));
      expect(found).to.include({ kind, algorithm: Number.parseInt(algorithm, 10) });
      const publicKey = found?.kind === "rsa" ? [] : (found?.publicKey ?? []);
      expect(Buffer.from(publicKey).toString("base64")).to.equal(dnskey);
    });
  }

  for (const [kind, key] of Object.entries(pairs)) {
    const { x = "", y = "" } = createPublicKey(key).export({ format: "jwk" });
    const expected = Buffer.concat([x, y].map((one) => Buffer.from(one, "base64url")));
    const types = kind !== "ed25519" ? (["pkcs8", "sec1"] as const) : (["pkcs8"] as const);
    const passphrase = Buffer.from("correct horse");
    for (const type of types) {
      const publicKeyIn = (bytes: Uint8Array | string, secret?: Uint8Array): string => {
        const found = read(bytes, secret);
        if (found === undefined || found.kind === "rsa" || found.kind !== kind) return "";
        return Buffer.from(found.publicKey).toString("hex");
      };
      it(`reads ${kind} keys in PEM and DER, ${type}, encrypted ones with their passphrase`, () => {
        const wanted = expected.toString("hex");
        const plain = key.export({ type, format: "pem" });
        expect(publicKeyIn(plain)).to.equal(wanted);
        expect(publicKeyIn(key.export({ type, format: "der" }))).to.equal(wanted);
        // As openssl ecparam -genkey writes it.
        const parameters =
          "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n";
        expect(publicKeyIn(`${parameters}${plain}`)).to.equal(wanted);
        const text = key.export({ type, format: "pem", cipher: "aes-256-cbc", passphrase });
        expect(read(text)).to.equal(undefined);
        expect(publicKeyIn(text, passphrase)).to.equal(wanted);
        expectCode(() => read(text, Buffer.from("wrong")), "ERR_WRONG_PIN");
      });
    }

    it(`splits ${kind} keys into shares without changing the public key`, async () => {
      const found = read(key.export({ type: "pkcs8", format: "pem" }));
      if (found === undefined || found.kind === "rsa") throw new Error("expected an elliptic key");
      const scheme = schemeOfNew(found.kind);
      const dealt = await scheme?.deal?.(wholeOf(found), 5, 3);
      const { point } = (dealt && scheme?.open(dealt.record)) ?? {};
      expect(Buffer.from(point ?? []).subarray(kind !== "ed25519" ? 1 : 0)).to.deep.equal(expected);
    });
  }

  it("explains why other keys are refused, without revealing key material", () => {
    const [algorithm, secret] = published.p256;
    const der = pairs.p256.export({ type: "sec1", format: "der" });
    const wrong: [Uint8Array | string, string][] = [
      [bind(algorithm, ""), "the field PrivateKey is missing"],
      [bind(algorithm, Buffer.alloc(32).toString("base64")), "parameters are inconsistent"],
      [bind(algorithm, Buffer.alloc(32, 255).toString("base64")), "parameters are inconsistent"],
      [bind(algorithm, Buffer.alloc(33, 1).toString("base64")), "parameters are inconsistent"],
      [
        bind(published.ed25519[0], Buffer.alloc(31, 1).toString("base64")),
        "parameters are inconsistent",
      ],
      [
        `${bind(algorithm, secret)}Label: pkcs11:object=ksk\n`,
        "a reference to a key in a PKCS#11 token",
      ],
      // The secret is another one than the public half is of.
      [der.map((byte, i) => (i === 20 ? byte ^ 1 : byte)), "parameters are inconsistent"],
    ];
    for (const [bytes, text] of wrong) {
      expect(() => read(bytes))
        .to.throw(text)
        .with.property("message")
        .that.does.not.match(/[A-Za-z0-9+/=]{30}/);
    }
  });
});
