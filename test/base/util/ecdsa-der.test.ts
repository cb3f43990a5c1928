import { expect } from "chai";
import { createPublicKey, generateKeyPairSync, sign, verify } from "node:crypto";
import { fromDer, toDer } from "../../../src/base/util/ecdsa-der.js";

describe("the raw and DER forms of an ECDSA signature", () => {
  it("convert to each other, and match OpenSSL's encoding", () => {
    const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    // Of so many some have numbers that begin with zeros.
    for (let i = 0; i < 300; i++) {
      const data = Buffer.from(`message ${i}`);
      const der = sign("sha256", data, privateKey);
      const plain = fromDer(der, 32) ?? expect.fail("not understood");
      const key = { key: createPublicKey(privateKey), dsaEncoding: "ieee-p1363" } as const;
      expect(verify("sha256", data, key, plain)).to.equal(true);
      expect(Buffer.from(toDer(plain)).equals(der)).to.equal(true);
    }
  });

  it("are not parsed from malformed bytes", () => {
    const der = toDer(new Uint8Array(64).fill(0x81));
    expect(fromDer(der, 32)).to.deep.equal(Buffer.alloc(64, 0x81));
    const long = Uint8Array.from([0x30, 36, 2, 34, ...new Uint8Array(34).fill(1)]);
    for (const wrong of [new Uint8Array(), new Uint8Array(64), der.subarray(1), long]) {
      expect(fromDer(wrong, 32)).to.equal(undefined);
    }
    for (let length = 0; length < der.length; length++) {
      const cut = Uint8Array.from(der.subarray(0, length));
      if (length > 1) cut[1] = length - 2;
      expect(fromDer(cut, 32)).to.equal(undefined);
    }
  });
});
