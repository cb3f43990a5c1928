/** @module Joint dealings of Ed25519, P-256 and P-384 keys. */
import { expect } from "chai";
import assert from "node:assert/strict";
import { concatBytes } from "../../src/scheme/math/bytes.js";
import { openKey } from "../../src/scheme/schemes.js";
import { expectCode, mutated, toHex } from "./support.js";
import { frost } from "../../src/scheme/frost/frost.js";
import { edwardsGroup } from "../../src/scheme/frost/arithmetic.js";
import { p256, p384 } from "../../src/scheme/ecdsa/curves.js";
import { ellipticGroupOf } from "../../src/scheme/ecdsa/joint.js";
import { prss, prss384 } from "../support/ecdsa.js";
import {
  context,
  exchange,
  refresh,
  expectLifeCycle,
  expectSigns,
  generation,
  heldOf,
  jointOf,
  must,
  resharing,
  run,
} from "./joint-parties.js";

for (const [scheme, group] of [
  [frost, edwardsGroup],
  [prss, ellipticGroupOf(p256)],
  [prss384, ellipticGroupOf(p384)],
] as const) {
  describe(`joint dealing of keys on ${group.name}`, () => {
    const joint = jointOf(scheme);

    it("generates a key that signs after every refresh, resharing and restore", async () => {
      const held = await run(joint, generation(3, 5));
      await expectSigns(held);
      await expectLifeCycle(held);
    });

    it("generates a key while some parties are absent, and gives them shares later by resharing", async () => {
      const held = await run(joint, generation(3, 5, [2, 4, 5]));
      await expectSigns(held);
      await expectSigns(await run(joint, resharing(held, 3, 5), held), held.key);
    });

    it("computes the same multiples of the base point with the code for public scalars as with the code for secret scalars", () => {
      const secrets = group.secrets();
      for (const k of [1n, 2n ** 31n - 1n, 2n ** 31n, 3n ** 150n].flatMap((one) => [
        one,
        group.order - one,
      ])) {
        expect(group.sum([[k, group.base]])).to.deep.equal(secrets.multiplyBase(group.scalarOf(k)));
        expect(
          group.sum([
            [k, group.base],
            [-k, group.base],
          ]),
        ).to.equal(undefined);
      }
    });

    it("refuses a dealer whose contribution makes the key or a party's share zero", async () => {
      const plan = generation(3, 5);
      const { commitments, dealt } = await exchange(joint, plan);
      const own = must(dealt.get(5));
      for (const [at, text] of [
        "private key would be 0",
        "party 1 would have no share",
      ].entries()) {
        const others = [...commitments.dealt.values()]
          .flatMap((list) => (at === 0 ? list.slice(0, 1) : list))
          .filter((one) => one !== own.commitments[0]);
        Object.assign(own.commitments, [group.sum(others.map((one) => [-1n, one]))]);
        expect(() => joint.next(plan, commitments)).to.throw(text);
        assert(
          !joint.isContribution(
            plan,
            5,
            { commitments: own.commitments, proof: own.prove(context) },
            context,
          ),
        );
      }
    });

    it("rejects a key's public record that pairs the public key with shares of another key", async () => {
      const [real, other] = [
        await run(joint, generation(3, 5)),
        await run(joint, generation(3, 5)),
      ];
      const [{ record }, { length }] = [other.key, group.base];
      const bytes = record.numbers["public"];
      assert(bytes instanceof Uint8Array);
      const forged = concatBytes([must(real.key.point).subarray(-length), bytes.subarray(length)]);
      assert(!openKey({ ...record, numbers: { public: forged } }).isSound());
    });

    it("reshares a dealt key to nine nodes", async () => {
      const held = heldOf(must(await scheme.deal?.(group.scalarOf(12345n), 5, 3)));
      await expectSigns(await run(joint, resharing(held, 9, 9), held), held.key);
    });
  });
}

describe("the secrets that each subset of nodes shares for ECDSA nonces, in a joint dealing,", () => {
  const joint = jointOf(prss);

  it("are drawn by the subset's first present member, and sent only to the subset's members", async () => {
    const { commitments, piecesOf } = await exchange(joint, generation(3, 5, [2, 4, 5]));
    expect([...commitments.led.values()].map(({ length }) => length)).to.deep.equal([4, 1, 0]);
    expect([...piecesOf(2).led.values()].map(({ length }) => length / 32)).to.deep.equal([4, 0, 0]);
    expect([...piecesOf(5).led.values()].map(({ length }) => length / 32)).to.deep.equal([3, 1, 0]);
  });

  it("are all new after a refresh, and in no backup", async () => {
    const held = await run(joint, generation(3, 5));
    const next = await run(joint, refresh(held), held);
    const keys = [...held.shares.values(), ...next.shares.values()].flatMap(
      (share) => toHex(share.subarray(-128)).match(/.{64}/g) ?? [],
    );
    expect(new Set(keys).size).to.equal(10);
    expect(joint.backupOf(held.key, must(held.shares.get(1)))).to.have.length(32);
  });

  it("must match the commitments of the node that drew them", async () => {
    const plan = generation(3, 5);
    const { commitments, piecesOf } = await exchange(joint, plan);
    const { dealt, led } = piecesOf(3);
    const [piece, own] = [must(led.get(1)), must(commitments.led.get(1))];
    for (const wrong of [mutated(piece, 95, 1), piece.subarray(32), concatBytes([piece, piece])]) {
      expect(
        await joint.combine(plan, 3, commitments, { dealt, led: new Map(led).set(1, wrong) }),
      ).to.deep.equal({ dealers: [], leaders: [1] });
    }
    for (const wrong of [own.slice(1), [...own, ...own], own.with(0, new Uint8Array(31))]) {
      assert(!joint.isLead(plan, 1, wrong));
      expectCode(
        () => joint.next(plan, { ...commitments, led: new Map(commitments.led).set(1, wrong) }),
        "ERR_INVALID_MESSAGE",
      );
    }
  });

  it("need an odd threshold and at most nine nodes", () => {
    for (const plan of [generation(4, 5), generation(7, 10)])
      expect(joint.fault(plan)).to.contain("P-256");
  });
});
