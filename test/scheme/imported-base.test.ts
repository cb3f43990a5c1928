/** @module Proofs for an imported RSA key bind its shares only modulo the order of the verification base. */
import { generatePrimeSync } from "node:crypto";
import { modInv, modPow } from "bigint-mod-arith";
import { expect } from "chai";
import {
  serializeKeyShare,
  ShoupKey,
  shoupIntegers,
  verifyGroupKey,
} from "../../src/scheme/index.js";
import { withRecord, type DealtKey } from "../../src/scheme/rsa/dealer.js";
import { dealOverIntegers, exponentOfGroup } from "../../src/scheme/rsa/integer-dealer.js";
import { derivedBase, descendsFrom } from "../../src/scheme/rsa/integer-base.js";

describe("the verification base of an imported RSA key", () => {
  const prime = (): bigint => {
    const p = generatePrimeSync(520, { add: 2n * 3n * 37n, rem: 1n, bigint: true });
    return (p - 1n) % 65537n === 0n ? prime() : p;
  };
  const key = { p: prime(), q: prime(), publicExponent: 65537n, parties: 3, threshold: 2 };
  const [modulus, order] = [key.p * key.q, exponentOfGroup(key)];
  const exponent = modInv(key.publicExponent, order);
  const original = dealOverIntegers(key).group;
  const shared = (secret: bigint, base: bigint): DealtKey =>
    withRecord(
      { ...key, modulus, sharing: "integers" },
      (i) => 6n * secret + 37n * BigInt(i),
      base,
    );

  it("is the same for every dealer, and stays recognisable after joint dealings have squared it", () => {
    const base = derivedBase(modulus);
    expect(dealOverIntegers({ ...key, parties: 5, threshold: 3 }).group.verificationBase).to.equal(
      base,
    );
    const later = { ...original, verificationBase: modPow(base, 8n, modulus) };
    expect([descendsFrom(later, base, 3), descendsFrom(later, base, 2)]).to.deep.equal([
      true,
      false,
    ]);
  });

  it("leads to no base of small order, under which shares without the key are consistent", () => {
    const lift = (root: bigint, p: bigint, q: bigint): bigint => root * q * modInv(q, p);
    const rootModulo = (p: bigint, x: bigint = 2n): bigint =>
      modPow(x, (p - 1n) / 37n, p) === 1n ? rootModulo(p, x + 1n) : modPow(x, (p - 1n) / 37n, p);
    const { p, q } = key;
    const forged = shared(
      exponent % 37n,
      (lift(rootModulo(p), p, q) + lift(rootModulo(q), q, p)) % modulus,
    );
    expect(verifyGroupKey(forged.group)).to.equal(true);
    expect(descendsFrom(forged.group, original.verificationBase, 1_000_000)).to.equal(false);
  });

  it("lets a dealer recover the key from shares that are right only modulo its order", () => {
    let rough = order;
    for (const small of [2n, 3n]) while (rough % small === 0n) rough /= small;
    const { group, shares } = shared(exponent + rough, original.verificationBase);
    expect(verifyGroupKey(group)).to.equal(true);
    const secrets = shares.slice(1).map((share) => serializeKeyShare(share, group));
    const { p, q } = shoupIntegers.primesOf!(shoupIntegers.recover(new ShoupKey(group), secrets));
    expect([p, q]).to.have.members([key.p, key.q]);
  });
});
