import { expect } from "chai";
import { numberToBytes } from "../../src/scheme/math/bytes.js";
import { KeyShare } from "../../src/scheme/rsa/key-share.js";
import { Exponentiator } from "../../src/scheme/math/modexp.js";
import {
  dealKey,
  encodeMessage,
  findQuorum,
  groupKeyBytes,
  parseGroupKey,
  parseSignatureShare,
  ShareSigner,
  verifyGroupKey,
  verifyKeyShare,
  type GroupKey,
} from "../../src/scheme/index.js";
import { testKey } from "../support/keys.js";
import { byFactors, expectCode } from "./support.js";

const dealt = testKey(1024, 5, 3);
const { group, shares, p, q } = dealt;
const { modulus, verificationBase: v, verificationKeys } = group;

/** The record with other numbers, as a dealer publishes it. */
function withKeys(keys: readonly bigint[], base: bigint = v): GroupKey {
  const changed = { ...group, verificationBase: base, verificationKeys: keys };
  return parseGroupKey(groupKeyBytes(changed));
}

describe("the verification of the public values of a dealt RSA key", () => {
  it("accepts what an honest dealer publishes, for any threshold", () => {
    for (const [parties, threshold] of [
      [1, 1],
      [3, 2],
      [5, 5],
      [32, 17],
    ] as const) {
      const another = dealKey({ p, q, parties, threshold });
      expect(verifyGroupKey(another.group), `${threshold} of ${parties}`).to.equal(true);
    }
  });

  it("refuses a prime modulus, although its verification keys are consistent", () => {
    const another = dealKey({ p, q, parties: 3, threshold: 2 }).group;
    const modulo = (divisor: bigint): GroupKey => ({
      ...another,
      modulus: divisor,
      verificationBase: another.verificationBase % divisor,
      verificationKeys: another.verificationKeys.map((one) => one % divisor),
    });
    expect(verifyGroupKey(modulo(modulus))).to.equal(true);
    expect(verifyGroupKey(modulo(p))).to.equal(false);
  });

  it("refuses any party's share that is not on the others' polynomial", () => {
    for (const party of group.verificationKeys.keys()) {
      const keys = verificationKeys.with(party, ((verificationKeys[party] ?? 0n) * v) % modulus);
      expect(verifyGroupKey(withKeys(keys)), `party ${party + 1}`).to.equal(false);
    }
  });

  it("refuses shares of a private exponent that does not match the public key", () => {
    const keys = verificationKeys.map((key) => (key * v) % modulus);
    expect(verifyGroupKey(withKeys(keys))).to.equal(false);
  });

  it("refuses a verification base that is 1 modulo a factor, because it cannot verify shares", () => {
    const exponentiator = new Exponentiator(modulus).setExponent(p - 1n);
    const base = exponentiator.power(v);
    const keys = verificationKeys.map((key) => exponentiator.power(key));
    expect(base % p).to.equal(1n);
    expectCode(() => withKeys(keys, base), "ERR_INVALID_MESSAGE");
  });

  it("refuses a key share that is 0 modulo the order of a factor, because its signature shares would be invalid", () => {
    // Any v_i is one of somebody's polynomial when the others follow it; here only party 5's matters.
    for (const one of [modulus - 1n, byFactors(dealt, 1n, v), byFactors(dealt, v, -1n)]) {
      expectCode(() => withKeys(verificationKeys.with(4, one)), "ERR_INVALID_MESSAGE");
    }
  });

  it("refuses a dealing with one inconsistent share, which would get that share's honest holder blamed", () => {
    const own = new KeyShare(5, numberToBytes((shares[4]?.secret ?? 0n) + 1n, 128));
    const keys = verificationKeys.with(4, ((verificationKeys[4] ?? 0n) * v) % modulus);
    const record = withKeys(keys);
    expect(verifyKeyShare(record, own)).to.equal(true);
    const encoded = encodeMessage(group, {
      encoding: "pkcs1v15",
      hash: "sha256",
      data: new Uint8Array(32),
    });
    const signed = [...shares.slice(0, 4), own].map((share) =>
      parseSignatureShare(record, share.index, new ShareSigner(record, share).sign(encoded)),
    );
    expect(findQuorum(record, encoded, signed)?.culprits).to.deep.equal([5]);
    expect(verifyGroupKey(record)).to.equal(false);
  });
});
