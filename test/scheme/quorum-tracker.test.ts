import { expect } from "chai";
import * as fc from "fast-check";
import {
  encodeMessage,
  QuorumTracker,
  ShareSigner,
  ShoupKey,
  verifySignature,
  type PartyAnswer,
} from "../../src/scheme/index.js";
import { testKey } from "../support/keys.js";
import { isSlow } from "../support/slow.js";

const dealt = testKey(1024, 5, 3);
const { group } = dealt;
const key = new ShoupKey(group);
const numRuns = isSlow ? 500 : 20;
const encoded = [1, 2].map((n) =>
  encodeMessage(group, { encoding: "pkcs1v15", hash: "sha256", data: new Uint8Array(32).fill(n) }),
);
const right = dealt.shares.map((share) => {
  const signer = new ShareSigner(group, share);
  return encoded.map((one) => signer.sign(one));
});

const toNumber = (bytes: Uint8Array): bigint => BigInt(`0x${Buffer.from(bytes).toString("hex")}`);
function toBytes(value: bigint): Uint8Array {
  const small = 2n * value < group.modulus ? value : group.modulus - value;
  return Buffer.from(small.toString(16).padStart(2 * group.modulusLength, "0"), "hex");
}
function power(base: bigint, exponent: number): bigint {
  if (exponent < 0) return power(inverse(base), -exponent);
  let result = 1n;
  for (let i = 0; i < exponent; i++) result = (result * base) % group.modulus;
  return result;
}
function inverse(value: bigint): bigint {
  let [a, b, x, y] = [value % group.modulus, group.modulus, 1n, 0n];
  while (b !== 0n) [a, b, x, y] = [b, a % b, y, x - (a / b) * y];
  return ((x % group.modulus) + group.modulus) % group.modulus;
}

function answer(shares: readonly Uint8Array[], hash = "e".repeat(64)): PartyAnswer {
  return { hash, shares };
}
function add(tracker: QuorumTracker, party: number, given: PartyAnswer): void {
  tracker.add(party, given, { request: "", parties: [1, 2, 3] });
}
const rightAnswer = (party: number): PartyAnswer => answer(right[party - 1] ?? []);
function spoilt(party: number, inputs: readonly number[] = [0, 1], by = 3n): PartyAnswer {
  const shares = right[party - 1] ?? [];
  return answer(
    shares.map((share, i) =>
      inputs.includes(i) ? toBytes((toNumber(share) * by) % group.modulus) : share,
    ),
  );
}
const accused = (tracker: QuorumTracker): number[] =>
  tracker.accusations.map(({ party }) => party).toSorted((a, b) => a - b);

describe("the combination of RSA signature shares as the nodes' answers arrive", () => {
  it("finds the signatures whenever three answers are valid, and blames no honest party", async () => {
    await fc.assert(
      fc.property(
        fc.shuffledSubarray([1, 2, 3, 4, 5], { minLength: 5 }),
        fc.subarray([1, 2, 3, 4, 5], { maxLength: 2 }),
        fc.array(fc.constantFrom([0], [1], [0, 1]), { minLength: 2, maxLength: 2 }),
        (order, liars, inputs) => {
          const tracker = new QuorumTracker(key, encoded);
          let combined;
          for (const party of order) {
            const lie = liars.indexOf(party);
            const by = BigInt(3 + 2 * lie);
            add(tracker, party, lie < 0 ? rightAnswer(party) : spoilt(party, inputs[lie], by));
            combined = tracker.tryCombine() ?? combined;
          }
          expect(combined?.signatures).to.have.lengthOf(2);
          for (const [i, one] of encoded.entries()) {
            expect(verifySignature(group, one, combined?.signatures[i] ?? one)).to.equal(true);
          }
          expect(liars).to.include.members(accused(tracker));
        },
      ),
      { numRuns },
    );
  });

  it("identifies a single faulty node when all nodes have answered", () => {
    for (const liar of [1, 2, 3, 4, 5]) {
      const tracker = new QuorumTracker(key, encoded);
      for (const party of [liar, 1, 2, 3, 4, 5]) {
        add(tracker, party, party === liar ? spoilt(party) : rightAnswer(party));
      }
      expect(tracker.tryCombine()?.quorum).to.not.include(liar);
      expect(accused(tracker)).to.deep.equal([liar]);
      expect(tracker.accusations[0]?.hash).to.equal("e".repeat(64));
    }
  });

  it("signs although two colluding parties make their errors cancel out, in a different set of k shares for each input", () => {
    // For the quorum {1, 2, 3} Lagrange's coefficients of 1 and 2 are 3 and -3, for {1, 2, 4}
    // they are 8/3 and -2: errors g^a, g^b with 3a = 3b, and 8a = 6b, cancel.
    const g = 9n;
    const error = (party: 1 | 2, exponents: readonly [number, number]): PartyAnswer =>
      answer(
        (right[party - 1] ?? []).map((share, i) =>
          toBytes((toNumber(share) * power(g, exponents[i] ?? 0)) % group.modulus),
        ),
      );
    const tracker = new QuorumTracker(key, encoded);
    add(tracker, 1, error(1, [1, 3]));
    add(tracker, 2, error(2, [1, 4]));
    add(tracker, 3, rightAnswer(3));
    add(tracker, 4, rightAnswer(4));
    tracker.tryCombine();
    add(tracker, 5, rightAnswer(5));
    expect(tracker.tryCombine()?.quorum).to.deep.equal([3, 4, 5]);
    expect([3, 4, 5]).to.not.include.members([...accused(tracker), 0]);
  });

  it("counts a party once, with its first answer", () => {
    const tracker = new QuorumTracker(key, encoded);
    for (const _ of [1, 2, 3]) add(tracker, 1, rightAnswer(1));
    add(tracker, 1, spoilt(1));
    expect(tracker.contributors).to.equal(1);
    expect(tracker.tryCombine()).to.equal(undefined);
    expect(tracker.accusations).to.deep.equal([]);
  });

  it("blames a party at once for a share out of range, or for too few or too many shares", () => {
    const { modulus, modulusLength } = group;
    const number = (value: bigint): Uint8Array =>
      Buffer.from(value.toString(16).padStart(2 * modulusLength, "0"), "hex");
    const [good = new Uint8Array()] = right[0] ?? [];
    const lies: (readonly Uint8Array[])[] = [
      ...[0n, 1n, modulus, modulus - 1n, modulus - toNumber(good)].map((value) => [
        number(value),
        good,
      ]),
      [],
      [good],
      [good, good, good],
      [new Uint8Array(), good],
    ];
    for (const lie of lies) {
      const tracker = new QuorumTracker(key, encoded);
      add(tracker, 1, answer(lie));
      expect(accused(tracker)).to.deep.equal([1]);
      expect(tracker.contributors).to.equal(0);
    }
  });
});
