/** @module Resharing and joint refresh of RSA keys. */
import { modInv, modPow } from "bigint-mod-arith";
import { expect } from "chai";
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { shareBinding } from "../../src/scheme/joint-plan.js";
import {
  bitLength,
  bytesToNumber,
  concatBytes,
  numberToBytes,
} from "../../src/scheme/math/bytes.js";
import { Exponentiator } from "../../src/scheme/math/modexp.js";
import { blind } from "../../src/scheme/rsa/blind.js";
import { commitmentGroup, commitToInteger } from "../../src/scheme/rsa/integer-commitment.js";
import { dealOverIntegers } from "../../src/scheme/rsa/integer-dealer.js";
import { rsaJoint as joint } from "../../src/scheme/rsa/joint.js";
import { parseKeyShare } from "../../src/scheme/rsa/key-share.js";
import { knowledgeChallenge, knowledgeProofBytes } from "../../src/scheme/rsa/knowledge.js";
import { resharedBytes, resharingStep } from "../../src/scheme/rsa/reshared.js";
import { secretLimit } from "../../src/scheme/rsa/sharing.js";
import { asDealt, shoup, ShoupKey } from "../../src/scheme/rsa/shoup.js";
import type { ThresholdKey } from "../../src/scheme/scheme.js";
import { openKey } from "../../src/scheme/schemes.js";
import type { GroupKey } from "../../src/scheme/types.js";
import { ordinaryPrimes, testKey, testPrimes } from "../support/keys.js";
import { runsAll } from "../support/slow.js";
import { rsaKeyOf } from "../../src/scheme/rsa/party.js";
import { context as proofContext } from "./fixture.js";
import {
  context,
  exchange,
  expectLifeCycle,
  expectSigns,
  generation,
  type Held,
  heldOf,
  must,
  refresh,
  resharing,
  restored,
  run,
} from "./joint-parties.js";
import { byFactors, expectCode, mutated } from "./support.js";

const generated = (bits = 1024): Held => heldOf(asDealt(testKey(bits, 5, 3)));
const imported = (primes = ordinaryPrimes(1040), publicExponent = 65537n): Held =>
  heldOf(asDealt(dealOverIntegers({ ...primes, publicExponent, parties: 5, threshold: 3 })));
const reshare = (held: Held): Promise<Held> => run(joint, resharing(held, 3, 5), held);
const opened = (group: GroupKey): ThresholdKey => openKey(new ShoupKey(group).record);

/** Decryption, both kinds of proof within their size limits, and blame. */
async function expectUsable({ key, shares }: Held): Promise<void> {
  const group = rsaKeyOf(key);
  const encrypted = numberToBytes(
    modPow(42n, group.publicExponent, group.modulus),
    group.modulusLength,
  );
  const { ciphertext, unblind } = blind(group, encrypted, randomBytes);
  const attempt = { request: "request", parties: [...shares.keys()] };
  const signers = await Promise.all([...shares.values()].map(async (one) => await key.signer(one)));
  const answers = signers.map((one, i) =>
    key.parseShare(i + 1, must(one.sign([ciphertext], attempt, [], 0)[0]), attempt),
  );
  const judged = must(key.judge(ciphertext, answers.with(1, { ...must(answers[0]), index: 2 })));
  expect([...judged.culprits, ...judged.suspects]).to.deep.equal([2]);
  expect(bytesToNumber(unblind(must(judged.signature)))).to.equal(42n);
  const proof = must(signers[0]?.prove?.(ciphertext, proofContext, attempt));
  expect(key.verifyProof?.(ciphertext, must(answers[0]), proof, proofContext)).to.equal(true);
  expect(Buffer.from(proof).toString("base64url").length).to.be.at.most(4096);
  const knowledge = await joint.proveShare(key, must(shares.get(5)), context);
  assert(joint.isShareProof(key, 5, knowledge, context));
  expect(knowledge.length).to.be.at.most(2048);
}

describe("joint dealing of RSA keys", () => {
  for (const [name, deal] of Object.entries({ generated, imported })) {
    it(`keeps ${name} keys signing after every refresh, resharing and restore`, async () => {
      await expectLifeCycle(deal());
    });

    it(`supports decryption, share proofs and the identification of faulty parties with reshared ${name} keys`, async () => {
      const first = deal();
      const held = await reshare(first);
      await expectUsable(held);
      expect(held.key.scheme).to.equal(first.key.scheme);
      expect((await restored(held)).key.record.numbers).not.to.have.property("public");
    });
  }

  for (const bits of runsAll ? [1024, 2048, 4096] : [1024]) {
    it(`reshares a ${bits}-bit key until its shares reach the length limit, and can then still refresh and restore the key`, async () => {
      const first = generated(bits);
      let held = first;
      const lastDeal = () => ({ ...resharing(held, 3, 5), dealers: [3, 4, 5] });
      if (!runsAll) held = skipped(await reshare(first));
      for (let left = must(joint.resharingsLeft?.(held.key)); left > 0; left--) {
        held = await run(joint, lastDeal(), held);
      }
      expect(joint.fault(lastDeal())).to.contain("thsm key redeal --dealer");
      expect(bitLength(secretLimit(rsaKeyOf(held.key)))).to.be.within(8192 - 170, 8192);
      expect(held.key.price.share / first.key.price.share).to.be.within(8000 / bits, 8192 / bits);
      held = await run(joint, refresh(held), held);
      await expectSigns(held, first.key);
      await expectUsable(held);
      await expectSigns(await restored(held), first.key);
    }).timeout(3_600_000);
  }

  it("can compute with the longest permitted shares, both in this machine's arithmetic engine and in OpenSSL", () => {
    const [{ modulus }, exponent] = [testKey(1024).group, 3n ** 5600n];
    for (const one of [new Exponentiator(modulus), new Exponentiator(modulus, "openssl")]) {
      expect(one.setExponent(exponent).power(5n)).to.equal(modPow(5n, exponent, modulus));
    }
  });

  it("gives the same refreshed key as `Scheme.refresh`, which refuses a key that has been reshared", async () => {
    const held = generated();
    const { commitments } = await exchange(joint, refresh(held), held);
    expect(joint.next(refresh(held), commitments)).to.deep.equal(
      shoup.refresh.next(held.key, [...commitments.dealt.values()]),
    );
    const { key } = await reshare(held);
    expectCode(
      () => shoup.refresh.next(key, [...commitments.dealt.values()]),
      "ERR_INVALID_MESSAGE",
    );
  });

  it("refuses to generate a key, to reshare to a single node, or to use more nodes than the public exponent allows", () => {
    const held = imported(testPrimes(1024), 7n);
    expect(joint.fault(generation(3, 5))).to.contain("dealer");
    expect(joint.fault(resharing(held, 1, 1))).to.contain("single node");
    expect(joint.fault(resharing(held, 4, 7))).to.contain("exponent 7");
    expect(joint.fault(resharing(held, 4, 6))).to.equal(undefined);
  });

  it("leaks neither the residues nor the leading bits of old shares in a resharing", async () => {
    const held = generated();
    const plan = resharing(held, 5, 7);
    const { piecesOf } = await exchange(joint, plan, held);
    for (const party of plan.receivers) {
      for (const piece of piecesOf(party).dealt.values()) {
        expect(bytesToNumber(piece) % BigInt(party)).to.equal(0n);
        expect(bitLength(bytesToNumber(piece))).to.be.above(1024 + 144);
      }
    }
  });

  it("refuses a sub-share that matches its commitments but is out of range", async () => {
    const [held, { p, q, group }] = [generated(), testKey(1024, 5, 3)];
    const plan = resharing(held, 3, 5);
    const { commitments, piecesOf } = await exchange(joint, plan, held);
    const [pieces, order] = [piecesOf(2), (p - 1n) * (q - 1n)];
    const piece = must(pieces.dealt.get(1));
    const room = (resharingStep(group, plan).subShare - 1n - bytesToNumber(piece)) / order;
    const shifted = (times: bigint) => {
      const bytes = numberToBytes(bytesToNumber(piece) + times * order, piece.length);
      return joint.combine(plan, 2, commitments, {
        ...pieces,
        dealt: new Map(pieces.dealt).set(1, bytes),
      });
    };
    expect(await shifted(room)).to.be.instanceOf(Uint8Array);
    expect(await shifted(room + 1n)).to.deep.equal({ dealers: [1], leaders: [] });
  });

  it("gives the same key if a dealer negates a commitment, and refuses commitments that would cancel out a party's share", async () => {
    const held = generated();
    const [plan, { modulus }] = [resharing(held, 3, 5), rsaKeyOf(held.key)];
    const { commitments, piecesOf } = await exchange(joint, plan, held);
    const times = (factor: bigint) => {
      const own = must(commitments.dealt.get(1));
      const changed = numberToBytes((bytesToNumber(must(own[0])) * factor) % modulus, 128);
      return joint.next(plan, {
        ...commitments,
        dealt: new Map(commitments.dealt).set(1, own.with(0, changed)),
      });
    };
    expect(times(modulus - 1n)).to.deep.equal(times(1n));
    const share = [...piecesOf(1).dealt.values()].reduce(
      (sum, one) => sum + bytesToNumber(one),
      0n,
    );
    const root = modPow(rsaKeyOf(held.key).verificationBase, share, modulus);
    expect(() => times(modInv(root, modulus))).to.throw("party 1 would have no share");
  });

  it("accepts the public resharing parameters K, L and θ only if they are canonical and in range", async () => {
    const first = generated();
    const { key } = await reshare(first);
    const real = must(rsaKeyOf(key).reshared);
    const bytes = resharedBytes(real);
    const open = (more: Record<string, Uint8Array>) =>
      openKey({ ...key.record, numbers: { ...key.record.numbers, ...more } });
    const roomy = { ...real, spread: real.spread << 32n, limit: real.limit << 32n };
    const changes = [
      { multiplier: 0n },
      { multiplier: 1n },
      { multiplier: 120n * 65537n },
      { spread: 1n },
      { limit: real.limit },
      { limit: 1n << 8256n },
    ];
    for (const wrong of [
      new Uint8Array(),
      mutated(bytes, 0, 2),
      bytes.subarray(0, -1),
      concatBytes([bytes, Uint8Array.of(0)]),
      concatBytes([Uint8Array.of(1, 0, must(bytes[2]) + 1, 0), bytes.subarray(3)]),
      ...changes.map((change) => resharedBytes({ ...roomy, ...change })),
    ]) {
      expectCode(() => open({ public: wrong }), "ERR_INVALID_MESSAGE");
    }
    const verificationRoot = numberToBytes(rsaKeyOf(first.key).verificationBase, 128);
    expectCode(() => open({ verificationRoot }), "ERR_INVALID_MESSAGE");
    assert(open({ public: resharedBytes(roomy) }).isSound());
    assert(
      !open({ public: resharedBytes({ ...roomy, multiplier: 2n * real.multiplier }) }).isSound(),
    );
  });

  describe("a key's public record that is forged without the private key", () => {
    it("is rejected if the public exponent divides the resharing parameter K, although the record is consistent", () => {
      const { group } = testKey(1024, 5, 3);
      const forged = {
        ...group,
        verificationKeys: powers(group, group.verificationBase),
        reshared: { multiplier: 120n * 65537n, spread: 1n << 1100n, limit: 1n << 1300n },
      };
      assert(new ShoupKey(forged).isSound());
      expectCode(() => opened(forged), "ERR_INVALID_MESSAGE");
    });

    it("is rejected if its verification base has order 1 or 2", () => {
      const key = testKey(1024, 5, 3);
      for (const verificationBase of [1n, key.group.modulus - 1n, byFactors(key, 1n, -1n)]) {
        expectCode(() => opened({ ...key.group, verificationBase }), "ERR_INVALID_MESSAGE");
      }
    });

    it("gets no share proof accepted if its verification base has a known e-th root, although Schnorr's equation holds", () => {
      const real = rsaKeyOf(imported(testPrimes(1024), 17n).key);
      const { modulus, verificationBase: root } = real;
      const base = modPow(root, 17n, modulus);
      const group = { ...real, verificationBase: base, verificationKeys: powers(real, root) };
      const key = opened(group);
      assert(key.isSound());
      // Party 1's exponent is 121/17. The forger tries nonces until 17 divides the challenge.
      for (let nonce = 2n; ; nonce++) {
        const [commitment, first] = [commitToInteger(121n, 0n), modPow(base, nonce, modulus)];
        const sent = [commitment, first, commitToInteger(nonce, 1n)];
        const challenge = knowledgeChallenge(group, 1, sent, shareBinding(key, 1, context));
        if (challenge % 17n !== 0n) continue;
        const response = nonce + (challenge * 121n) / 17n;
        expect(modPow(base, response, modulus)).to.equal(
          (first * modPow(root, 121n * challenge, modulus)) % modulus,
        );
        const proof = knowledgeProofBytes(group, [challenge, commitment, response, 1n]);
        expect(joint.isShareProof(key, 1, proof, context)).to.equal(false);
        break;
      }
    });

    it("is checked with the RSA-2048 challenge modulus, whose factors are unknown", () => {
      expect(commitmentGroup.modulus.toString(16)).to.match(
        /^c7970ceedcc3b075[0-9a-f]{488}361cc7e5$/,
      );
    });
  });
});

/** Verification keys of the polynomial 5! + X. */
function powers({ modulus }: GroupKey, base: bigint): bigint[] {
  return [1n, 2n, 3n, 4n, 5n].map((i) => modPow(base, 120n + i, modulus));
}

/** The same shares under a bound that leaves two resharings. */
function skipped({ key, shares }: Held): Held {
  const group = rsaKeyOf(key);
  const long = { ...group, reshared: { ...must(group.reshared), limit: 1n << 7800n } };
  return heldOf(
    asDealt({ group: long, shares: [...shares.values()].map((one) => parseKeyShare(one, group)) }),
  );
}
