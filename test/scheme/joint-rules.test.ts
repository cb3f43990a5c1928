/** @module What every scheme must refuse in a joint dealing. */
import { expect } from "chai";
import assert from "node:assert/strict";
import { frost } from "../../src/scheme/frost/frost.js";
import type { JointPlan } from "../../src/scheme/joint.js";
import { bytesToNumber, concatBytes, numberToBytes } from "../../src/scheme/math/bytes.js";
import { scalarOf } from "../../src/scheme/frost/attempt.js";
import { basePoint, publicPoints } from "../../src/scheme/frost/edwards.js";
import { prss } from "../support/ecdsa.js";
import { asDealt, shoup } from "../../src/scheme/rsa/shoup.js";
import { testKey } from "../support/keys.js";
import {
  context,
  exchange,
  generation,
  heldOf,
  jointOf,
  must,
  refresh,
  resharing,
  run,
} from "./joint-parties.js";
import { expectCode, mutated } from "./support.js";

const rsa = testKey(1024, 5, 3);
const orderTwo = scalarOf(2n ** 255n - 20n);
const cases = [
  {
    scheme: frost,
    invalid: [
      scalarOf(1n),
      orderTwo,
      publicPoints.add(basePoint, orderTwo),
      scalarOf(2n ** 255n - 18n),
    ],
  },
  {
    scheme: prss,
    invalid: [new Uint8Array(64), new Uint8Array(64).fill(1), new Uint8Array(64).fill(255)],
  },
  {
    scheme: shoup,
    invalid: [0n, rsa.p, rsa.group.modulus + 1n].map((one) => numberToBytes(one, 128)),
  },
];
const empty = new Uint8Array();

for (const { scheme, invalid } of cases) {
  describe(`joint dealing with the scheme ${scheme.scheme}`, () => {
    const joint = jointOf(scheme);
    const first = async () =>
      joint.canGenerate ? await run(joint, generation(3, 5)) : heldOf(asDealt(rsa));

    for (const purpose of [...(joint.canGenerate ? ["generation"] : []), "refresh", "redeal"]) {
      const start = async () => {
        const held = await first();
        const plan = must(
          [generation(3, 5), refresh(held), resharing(held, 3, 5)].find(
            (one) => one.purpose === purpose,
          ),
        );
        return { held, plan, ...(await exchange(joint, plan, held)) };
      };

      it(`${purpose}: refuses too many, too few and invalid commitments, even with a proof`, async () => {
        const { plan, commitments, dealt } = await start();
        const own = must(dealt.get(4));
        const right = [...own.commitments];
        const lists = [
          [...right, must(right[0])],
          right.slice(0, -1),
          ...[...invalid, Uint8Array.of(2)].map((one) => right.toSpliced(-1, 1, one)),
        ];
        for (const list of [right, ...lists]) {
          // Changed in place, so that the dealer's proof covers the list.
          Object.assign(own.commitments, list, { length: list.length });
          expect(
            joint.isContribution(
              plan,
              4,
              { commitments: list, proof: own.prove(context) },
              context,
            ),
          ).to.equal(list === right);
          if (list !== right)
            expectCode(() => joint.next(plan, commitments), "ERR_INVALID_MESSAGE");
        }
      });

      it(`${purpose}: binds a dealer's proof to its index, commitments and context`, async () => {
        const { held, plan, dealt } = await start();
        const own = must(dealt.get(4));
        const sent = { commitments: own.commitments, proof: own.prove(context) };
        const commitments = own.commitments.toSpliced(-1, 1, must(dealt.get(5)?.commitments[0]));
        assert(joint.isContribution(plan, 4, sent, context));
        assert(!joint.isContribution(plan, 5, sent, context));
        assert(!joint.isContribution(plan, 4, sent, empty));
        assert(!joint.isContribution(plan, 4, { ...sent, commitments }, context));
        assert(!joint.isShareProof(held.key, 4, sent.proof, context));
      });

      it(`${purpose}: names the dealers of wrong sub-shares, also if their sum is right`, async () => {
        const { held, plan, commitments, piecesOf } = await start();
        const { dealt, led } = piecesOf(2);
        const [four, five] = [must(dealt.get(4)), must(dealt.get(5))];
        const combine = (pieces: Map<number, Uint8Array>) =>
          joint.combine(plan, 2, commitments, { dealt: pieces, led }, held.shares.get(2));
        const padded = numberToBytes(bytesToNumber(four), four.length + 1);
        for (const wrong of [
          empty,
          padded,
          new Uint8Array(four.length),
          mutated(four, 9, 1),
          mutated(four, 31, 128),
        ]) {
          expect(await combine(new Map(dealt).set(4, wrong))).to.deep.equal({
            dealers: [4],
            leaders: [],
          });
        }
        expect(await combine(new Map(dealt).set(4, five).set(5, four))).to.deep.equal({
          dealers: [4, 5],
          leaders: [],
        });
      });
    }

    it("identifies a dealer whose polynomial has the wrong constant term", async () => {
      const held = await first();
      const plan = resharing(held, 3, 5);
      const { commitments, piecesOf } = await exchange(joint, plan, held);
      const { dealt, led } = piecesOf(2);
      // Dealer 4 repeats the polynomial of dealer 5, which is consistent in itself.
      const copied = {
        ...commitments,
        dealt: new Map(commitments.dealt).set(4, must(commitments.dealt.get(5))),
      };
      const pieces = { led, dealt: new Map(dealt).set(4, must(dealt.get(5))) };
      expect(await joint.combine(plan, 2, copied, pieces)).to.deep.equal({
        dealers: [4],
        leaders: [],
      });
    });

    it("accepts a share proof or backup only for its own party and dealing", async () => {
      const held = await first();
      const [{ key }, share] = [held, must(held.shares.get(2))];
      const next = await run(joint, refresh(held), held);
      const [proof, backup] = [
        await joint.proveShare(key, share, context),
        joint.backupOf(key, share),
      ];
      for (const party of [0, 1, 2, 6, 258]) {
        expect(joint.isShareProof(key, party, proof, context)).to.equal(party === 2);
        expect(await joint.isBackupOf(key, party, backup)).to.equal(party === 2);
      }
      assert(!joint.isShareProof(key, 2, proof, empty));
      assert(!joint.isShareProof(next.key, 2, proof, context));
      assert(!(await joint.isBackupOf(next.key, 2, backup)));
      const flipped = [0, 40, proof.length >> 1, proof.length - 1].map((at) =>
        mutated(proof, at, 1),
      );
      for (const wrong of [
        empty,
        proof.map(() => 0),
        proof.map(() => 255),
        concatBytes([proof, Uint8Array.of(0)]),
        ...flipped,
      ]) {
        assert(!joint.isShareProof(key, 2, wrong, context));
        assert(!(await joint.isBackupOf(key, 2, wrong)));
      }
      await assert.rejects(joint.proveShare(next.key, share, context), {
        code: "ERR_INVALID_KEY_SHARE",
      });
    });

    it("lets a party deal only its own share, only to the planned receivers, and only until its secrets are erased", async () => {
      const held = await first();
      const [plan, share] = [resharing(held, 3, 5), must(held.shares.get(1))];
      await assert.rejects(joint.contribute(plan, 4, share), { code: "ERR_INVALID_KEY_SHARE" });
      const own = await joint.contribute(plan, 1, share);
      share.fill(0);
      assert(
        joint.isContribution(
          plan,
          1,
          { commitments: own.commitments, proof: own.prove(context) },
          context,
        ),
      );
      expect(() => own.pieceOf(0)).to.throw("not a receiver");
      own.erase();
      expectCode(() => own.pieceOf(1), "ERR_INTERNAL");
      expectCode(() => own.prove(context), "ERR_INTERNAL");
    });

    it("reports why a plan for a dealing is invalid", async () => {
      const held = await first();
      const changes: Partial<JointPlan>[] = [
        { threshold: 2 },
        { base: undefined },
        // Two shares determine a 3-of-5 ECDSA key.
        { dealers: scheme.scheme === "prss" ? [1] : [1, 2] },
        { purpose: "refresh", dealers: [1, 2] },
        { dealers: [1, 2, 2] },
        { dealers: [1, 2, 6] },
        { receivers: [1, 2, 3, 4] },
        { receivers: [0, 1, 2, 3, 4] },
        { purpose: "refresh", threshold: 5 },
        generation(3, 5, [1, 2]),
        { ...generation(3, 5), dealers: [1, 2, 3] },
      ];
      for (const change of changes)
        expect(joint.fault({ ...resharing(held, 3, 5), ...change })).to.be.a("string");
    });
  });
}
