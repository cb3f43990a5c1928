/** @module A key that is dealt anew: the same key, and shares that have nothing to do with the old ones. */
import { expect } from "chai";
import {
  parseKeyShare,
  parseSignatureShare,
  rsaKeyOf,
  serializeKeyShare,
  ShareSigner,
  ShoupKey,
  subsets,
} from "../../src/scheme/index.js";
import { shoup } from "../../src/scheme/rsa/shoup.js";
import { testKey, type TestKey } from "../support/keys.js";
import { allShares, encoded, expectCode } from "./support.js";

const secretsOf = ({ group, shares }: TestKey): Uint8Array[] =>
  shares.map((share) => serializeKeyShare(share, group));

describe("the reconstruction of an RSA key from its shares", () => {
  const old = testKey(1024, 5, 3);
  const oldKey = new ShoupKey(old.group);
  const secrets = secretsOf(old);
  const recover = (key: ShoupKey, chosen: readonly Uint8Array[]): Uint8Array =>
    shoup.recover(key, chosen);

  it("recovers the primes from any k shares, for any k, n and key size", () => {
    const [p, q] = [old.p, old.q].map((prime) => prime.toString(16));
    for (const chosen of subsets(secrets, 3)) {
      const whole = Buffer.from(recover(oldKey, chosen)).toString("hex");
      expect([`${p}${q}`, `${q}${p}`]).to.include(whole);
    }
    for (const [bits, parties, threshold] of [
      [2048, 3, 2],
      [4096, 5, 3],
      [1024, 32, 17],
    ] as const) {
      const key = testKey(bits, parties, threshold);
      const last = secretsOf(key).slice(-threshold);
      expect(recover(new ShoupKey(key.group), last)).to.have.length(bits / 8);
    }
  });

  it("refuses too few shares, two shares of one party, and shares of another dealing", () => {
    const [one, two, three] = secrets.slice(0, 3) as [Uint8Array, Uint8Array, Uint8Array];
    const others = secretsOf(testKey(1024, 5, 4)).slice(0, 3);
    const mixed = [one, two, others[2] ?? three];
    for (const wrong of [[one, two], [one, two, two], others, mixed]) {
      expectCode(() => recover(oldKey, wrong), "ERR_INVALID_KEY_SHARE");
    }
  });

  it("redeals to another k of n under the same public key, and old and new shares do not combine", () => {
    const dealt = shoup.deal(recover(oldKey, secrets.slice(1, 4)), 7, 4);
    const key = shoup.open(dealt.record);
    const group = rsaKeyOf(key);
    expect(key.isSound()).to.equal(true);
    expect(group.modulus).to.equal(old.group.modulus);
    const message = encoded(group, "the same key");
    const fresh = [1, 2, 3, 4, 5, 6, 7].map((party) => {
      expect(key.isShareOf(party, dealt.secretOf(party))).to.equal(true);
      const signer = new ShareSigner(group, parseKeyShare(dealt.secretOf(party), group));
      return parseSignatureShare(group, party, signer.sign(message));
    });
    const [made] = key.combineAll([message], [fresh.slice(0, 4)]);
    expect(made !== undefined && oldKey.verify(message, made)).to.equal(true);

    // k-1 old shares with any new ones of other parties, by either record.
    const before = allShares(old, message).slice(0, 2);
    const mixed = [...before, ...fresh.slice(2, 5)];
    for (const [judge, k] of [
      [oldKey, 3],
      [key, 4],
    ] as const) {
      for (const quorum of subsets(mixed, k)) {
        if (!quorum.some((share) => before.includes(share))) continue;
        expect(judge.combineAll([message], [quorum])).to.deep.equal([undefined]);
      }
    }
  });
});
