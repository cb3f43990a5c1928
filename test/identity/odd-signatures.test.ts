/** @module A member that could sign so that one reader takes it and another does not would split the history. */
import { createHash, createPublicKey, randomBytes, verify } from "node:crypto";
import { ed25519, ED25519_TORSION_SUBGROUP } from "@noble/curves/ed25519.js";
import { bytesToNumberLE, numberToBytesLE } from "@noble/curves/utils.js";
import { expect } from "chai";
import { IdentityKey, IdentityPublicKey } from "../../src/identity/identity-key.js";

const { Point } = ed25519;
const order = Point.Fn.ORDER;
const message = Buffer.from("what a member says");

/** scalar·B plus each point of small order. */
function pointsOf(scalar: bigint): [bigint, Uint8Array][] {
  const point = Point.BASE.multiplyUnsafe(scalar);
  return ED25519_TORSION_SUBGROUP.map((hex) => [scalar, point.add(Point.fromHex(hex)).toBytes()]);
}

describe("an identity's signature", () => {
  it("is accepted exactly when OpenSSL accepts it, even with small-order points in it or its key", () => {
    const verdicts = new Set<boolean>();
    const nonces = [0n, 77n].flatMap(pointsOf);
    for (const [secret, bytes] of [0n, 123_456_789n].flatMap(pointsOf)) {
      const ours = new IdentityPublicKey(bytes);
      const key = createPublicKey({
        key: { kty: "OKP", crv: "Ed25519", x: ours.text },
        format: "jwk",
      });
      for (const [nonce, point] of nonces) {
        const hash = createHash("sha512").update(point).update(bytes).update(message).digest();
        const s = (nonce + bytesToNumberLE(hash) * secret) % order;
        for (const scalar of [s, s + order, s + 1n]) {
          const signature = Buffer.concat([point, numberToBytesLE(scalar, 32)]);
          const verdict = verify(null, message, key, signature);
          verdicts.add(verdict);
          expect(ours.verify(message, signature), signature.toString("hex")).to.equal(verdict);
        }
      }
    }
    expect(verdicts.size).to.equal(2);
  });

  it("is the one that RFC 8032 defines, also after the caller has erased the seed", () => {
    const seed = randomBytes(32);
    const lent = Buffer.from(seed);
    const key = new IdentityKey(lent);
    lent.fill(0);
    const shared = new Uint8Array(new SharedArrayBuffer(8)).fill(7);
    for (const text of [message, message.subarray(3, 9), Buffer.alloc(0), shared]) {
      const expected = ed25519.sign(Uint8Array.from(text), seed);
      expect([...key.sign(text)]).to.deep.equal([...expected]);
    }
  });

  it("has 64 bytes, works in any buffer, and may cover an empty message", () => {
    const key = new IdentityKey(new Uint8Array(32).fill(1));
    const signature = key.sign(message);
    for (const length of [0, 63, 65]) {
      expect(key.publicKey.verify(message, Buffer.concat([signature], length))).to.equal(false);
    }
    const shared = new Uint8Array(new SharedArrayBuffer(64));
    shared.set(signature);
    expect(key.publicKey.verify(message, shared)).to.equal(true);
    expect(key.publicKey.verify(Buffer.alloc(0), key.sign(Buffer.alloc(0)))).to.equal(true);
  });
});
