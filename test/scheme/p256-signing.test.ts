/** @module Threshold ECDSA with all parties in one process: signatures, liars in either round, and who is named. */
import { expect } from "chai";
import { bytesToNumber, numberToBytes } from "../../src/scheme/math/bytes.js";
import { combineEcdsa, judgeEcdsa, type EcdsaAnswer } from "../../src/scheme/ecdsa/answers.js";
import { dealEcdsaKey } from "../../src/scheme/ecdsa/dealer.js";
import {
  isEcdsaGroupSound,
  isEcdsaThreshold,
  parseEcdsaGroup,
} from "../../src/scheme/ecdsa/group.js";
import { multiplesOfBase } from "../../src/scheme/ecdsa/points.js";
import { prss } from "../support/ecdsa.js";
import { Chance } from "../support/random.js";
import { subsets } from "../../src/scheme/math/subsets.js";
import { messageOf, newRequest, P256Parties, signWith, type Words } from "./p256-parties.js";
import { expectCode, mutated, numRuns } from "./support.js";
import { p256 } from "../../src/scheme/ecdsa/curves.js";
import { parseEcdsaShare } from "../../src/scheme/ecdsa/share.js";

const chance = new Chance("p256 signing");
const allOf = (parties: number): number[] => Array.from({ length: parties }, (_, i) => i + 1);

describe("threshold ECDSA", () => {
  // Without tags, a changed word stands for one from a corrupted party. round-tags.test.ts has them.
  const five = new P256Parties(3, 5, undefined, false);
  const seven = new P256Parties(5, 7, undefined, false);

  it("signs with any three of five parties, and with any five of seven", () => {
    for (const [parties, all] of [
      [five, subsets(allOf(5), 3)],
      [seven, [...subsets(allOf(7), 5)].filter((_, i) => i % 5 === 0)],
    ] as const) {
      for (const quorum of all) {
        const texts = ["one", "two"];
        const signatures = parties.signatures(texts.map(messageOf), quorum);
        for (const [i, text] of texts.entries()) {
          expect(parties.isSigned(text, signatures[i]), `${text} by ${quorum.join()}`).to.equal(
            true,
          );
        }
      }
    }
  });

  it("requires an odd majority threshold, and 3 to 9 parties", () => {
    const valid = allOf(12).flatMap((parties) =>
      allOf(parties).flatMap((k) => (isEcdsaThreshold(k, parties) ? [`${k}/${parties}`] : [])),
    );
    expect(valid.join(" ")).to.equal("3/3 3/4 3/5 5/5 5/6 5/7 7/7 5/8 7/8 5/9 7/9 9/9");
    const parties = new P256Parties(5, 9);
    const [signature] = parties.signatures([messageOf("nine")], [1, 2, 5, 8, 9]);
    expect(parties.isSigned("nine", signature)).to.equal(true);
    expect(() => dealEcdsaKey(p256, { threshold: 4, parties: 7 })).to.throw(RangeError);
  });

  it("detects an inconsistent dealing", () => {
    const { group } = five.dealt;
    expect(isEcdsaGroupSound(group)).to.equal(true);
    const [stranger = new Uint8Array()] = multiplesOfBase(p256, [77n]);
    for (const at of [0, 2, 5]) {
      const bytes = Uint8Array.from(group.bytes);
      bytes.set(stranger, at * 64);
      expect(isEcdsaGroupSound(parseEcdsaGroup(p256, bytes, 3, 5))).to.equal(false);
    }
    for (const bytes of [group.bytes.subarray(1), mutated(group.bytes, 70, 1), new Uint8Array()]) {
      expectCode(() => parseEcdsaGroup(p256, bytes, 3, 5), "ERR_INVALID_MESSAGE");
    }
    expectCode(() => parseEcdsaGroup(p256, group.bytes, 4, 5), "ERR_INVALID_MESSAGE");
    const [share = new Uint8Array()] = five.dealt.shares;
    for (const bytes of [share.subarray(1), mutated(share, 0, 1), mutated(share, 5, 8)]) {
      expectCode(() => parseEcdsaShare(bytes, group), "ERR_INVALID_KEY_SHARE");
    }
  });

  it("gives a party the same signature share whether other nodes respond, misbehave or are silent", () => {
    const messages = [messageOf("a"), messageOf("b")];
    const attempt = { request: newRequest(), parties: allOf(5) };
    const words = five.words(messages, attempt);
    const expected = five.sign(2, messages, attempt, words);
    const hear = (parties: readonly number[], liar = 0): Words =>
      new Map(
        [2, ...parties].map((party) => {
          const [first = new Uint8Array(), second = new Uint8Array()] = words.get(party) ?? [];
          // Well formed, about this very input, and the point of another one.
          const lie = Buffer.concat([second.subarray(0, 32), first.subarray(32)]);
          return [party, [first, party === liar ? lie : second]];
        }),
      );
    for (const [one = 0, other = 0] of subsets([1, 3, 4, 5], 2)) {
      expect(five.sign(2, messages, attempt, hear([one, other]))).to.deep.equal(expected);
      // Of three nobody can tell who lies, of four the honest ones can.
      const lied = (): unknown => five.sign(2, messages, attempt, hear([one, other], one));
      expectCode(lied, "ERR_ROUND_FAILED");
      const third = [1, 3, 4, 5].find((party) => party !== one && party !== other) ?? 0;
      const heard = hear([one, other, third], one);
      expect(five.sign(2, messages, attempt, heard)).to.deep.equal(expected);
    }
    expectCode(() => five.sign(2, messages, attempt, hear([1])), "ERR_ROUND_FAILED");
    // After a restart.
    const again = new P256Parties(3, 5, five.dealt, false);
    expect(again.words(messages, attempt)).to.deep.equal(words);
    expect(again.sign(2, messages, attempt, words)).to.deep.equal(expected);
    again.signer(2).erase();
    expectCode(() => again.sign(2, messages, attempt, words), "ERR_KEY_NOT_ACTIVE");
  });

  it("gives the same signature shares when a request is divided among threads", () => {
    const messages = ["a", "b", "c"].map(messageOf);
    const attempt = { request: newRequest(), parties: [1, 3, 4] };
    const whole = five.signer(3).open(messages, attempt, 0);
    const parts = [messages.slice(0, 1), messages.slice(1)].map((some, i) =>
      five.signer(3).open(some, attempt, i),
    );
    expect(parts.flat()).to.deep.equal(whole);
  });

  it("gives the same signature shares although two of seven nodes send wrong nonce points, each for a different input", () => {
    const messages = ["a", "b", "c"].map(messageOf);
    const attempt = { request: newRequest(), parties: allOf(7) };
    const words = seven.words(messages, attempt);
    const expected = seven.sign(1, messages, attempt, words);
    const [other = new Uint8Array()] = multiplesOfBase(p256, [5n]);
    for (const [liar, input] of [
      [2, 1],
      [6, 2],
    ] as const) {
      const all = (words.get(liar) ?? []).map((word, i) =>
        i === input ? Buffer.concat([word.subarray(0, 32), other]) : word,
      );
      words.set(liar, all);
    }
    expect(seven.sign(1, messages, attempt, words)).to.deep.equal(expected);
  });

  it("refuses a list of signers that is too short, lacks the party itself, or is out of order", () => {
    const signer = five.signer(2);
    for (const parties of [[1, 2], [1, 3, 4], [2, 1, 3], [1, 2, 2, 3], [1, 2, 6], [0, 1, 2], []]) {
      const attempt = { request: newRequest(), parties };
      expectCode(() => signer.open([messageOf("a")], attempt, 0), "ERR_INVALID_ARGUMENT");
    }
    const attempt = { request: newRequest(), parties: [1, 2, 3] };
    expectCode(() => signer.open([new Uint8Array(31)], attempt, 0), "ERR_INVALID_ARGUMENT");
  });
});

describe("threshold ECDSA with the maximum tolerated number of faulty parties, in either round,", () => {
  const clusters = [
    [3, 4],
    [3, 5],
    [5, 7],
    [5, 8],
  ].map(([threshold = 0, parties = 0]) => new P256Parties(threshold, parties, undefined, false));
  const [wrong = new Uint8Array()] = multiplesOfBase(p256, [5n]);
  const falseWord = (word: Uint8Array): Uint8Array => Buffer.concat([word.subarray(0, 32), wrong]);
  const sometimes = (bytes: Uint8Array, lie: (bytes: Uint8Array) => Uint8Array): Uint8Array =>
    chance.once(2) ? lie(bytes) : bytes;

  it("still makes the signature, and blames only the faulty parties", () => {
    for (let run = 0; run < numRuns / 4; run++) {
      const cluster = chance.pick(clusters);
      const { group } = cluster.dealt;
      const parties = allOf(group.parties);
      const liars = chance.shuffled(parties).slice(0, group.maxStolen);
      const texts = ["one", "two"];
      const messages = texts.map(messageOf);
      const attempt = { request: newRequest(), parties };
      const words = cluster.words(messages, attempt);
      for (const liar of liars) {
        const own = words.get(liar) ?? [];
        words.set(
          liar,
          own.map((word) => sometimes(word, falseWord)),
        );
      }
      const given = parties.flatMap((party) => {
        const isLiar = liars.includes(party);
        // Who has lied about a point cannot answer rightly any more, and may be silent.
        if (isLiar && chance.once(3)) return [];
        const heard = isLiar ? cluster.words(messages, attempt) : words;
        const shares = signWith(cluster.signer(party), messages, attempt, heard);
        return [
          cluster.parsed(
            party,
            shares.map((one) => (isLiar ? sometimes(one, falseHalf) : one)),
          ),
        ];
      });
      for (const [input, text] of texts.entries()) {
        const answers = given.flatMap((all) => all[input] ?? []);
        const judged = judgeEcdsa(group, messages[input] ?? new Uint8Array(), answers);
        expect(cluster.isSigned(text, judged?.signature)).to.equal(true);
        const named = [...(judged?.culprits ?? []), ...(judged?.suspects ?? [])];
        expect(liars).to.include.members(named);
      }
    }
  });
});

/** Another w_i. */
function falseHalf(share: Uint8Array): Uint8Array {
  return mutated(share, 63, 1);
}

describe("a P-256 key that is redealt", () => {
  const five = new P256Parties(3, 5);
  const key = prss.open({
    ...prss,
    threshold: 3,
    parties: 5,
    numbers: { public: five.dealt.group.bytes },
  });

  it("keeps its public key, and signs with new shares", async () => {
    const secrets = [5, 2, 3].map((party) => five.dealt.shares[party - 1] ?? new Uint8Array());
    const whole = (await prss.recover?.(key, secrets)) ?? new Uint8Array();
    const dealt = dealEcdsaKey(p256, { threshold: 5, parties: 7, secret: bytesToNumber(whole) });
    const seven = new P256Parties(5, 7, dealt);
    const [signature] = seven.signatures([messageOf("text")], [1, 2, 4, 6, 7]);
    expect(five.isSigned("text", signature)).to.equal(true);
    // Subset keys would give the old nonces.
    const all = [...five.dealt.group.commitments, ...dealt.group.commitments].map(String);
    expect(new Set(all).size).to.equal(5 + 21);
  });

  it("cannot be reconstructed from another key's shares", () => {
    const other = new P256Parties(3, 5);
    const [one = new Uint8Array(), two = new Uint8Array()] = five.dealt.shares;
    const [, , three = new Uint8Array()] = other.dealt.shares;
    expectCode(() => prss.recover?.(key, [one, two, three]), "ERR_INVALID_KEY_SHARE");
    expect(() => dealEcdsaKey(p256, { threshold: 3, parties: 5, secret: p256.order })).to.throw(
      RangeError,
    );
  });
});

describe("invalid ECDSA signature shares", () => {
  const five = new P256Parties(3, 5);
  const { group } = five.dealt;
  const message = messageOf("text");

  const answersOf = (parties: readonly number[]): EcdsaAnswer[] =>
    five.answers([message], { request: newRequest(), parties })[0] ?? [];
  const changed = (
    answers: readonly EcdsaAnswer[],
    party: number,
    by: Partial<Pick<EcdsaAnswer, "r" | "numerator" | "denominator">>,
  ): EcdsaAnswer[] =>
    answers.map((one) =>
      one.index === party
        ? {
            ...one,
            r: (one.r + (by.r ?? 0n)) % p256.order,
            numerator: (one.numerator + (by.numerator ?? 0n)) % p256.order,
            denominator: (one.denominator + (by.denominator ?? 0n)) % p256.order,
          }
        : one,
    );
  const signatureOf = (answers: readonly EcdsaAnswer[]): Uint8Array | undefined =>
    combineEcdsa(group, [message], [answers])[0];

  it("identify their sender with certainty if any four parties answer", () => {
    for (const parties of [
      [1, 2, 3, 4, 5],
      [1, 2, 4, 5],
      [2, 3, 4, 5],
    ]) {
      for (const lie of [{ r: 1n }, { numerator: 3n }, { denominator: 1n }]) {
        const liar = chance.pick(parties);
        const judged = judgeEcdsa(group, message, changed(answersOf(parties), liar, lie));
        expect(judged).to.deep.include({ culprits: [liar], suspects: [] });
        expect(judged?.quorum).to.have.length(3).and.not.include(liar);
        expect(five.isSigned("text", judged?.signature)).to.equal(true);
      }
    }
  });

  it("make signing fail if only three parties answer", () => {
    const three = changed(answersOf([1, 2, 3]), 2, { numerator: 1n });
    expect(signatureOf(three)).to.equal(undefined);
    expect(judgeEcdsa(group, message, three)).to.equal(undefined);
    // Who says another r than two others is alone with it.
    const alone = changed(answersOf([1, 2, 3]), 2, { r: 1n });
    expect(judgeEcdsa(group, message, alone)).to.deep.equal({
      signature: undefined,
      quorum: [],
      culprits: [2],
      suspects: [],
    });
  });

  it("identify only suspects, not culprits, until all parties have answered, if two of seven may be faulty", () => {
    const seven = new P256Parties(5, 7);
    const attempt = { request: newRequest(), parties: allOf(7) };
    const [honest = []] = seven.answers([message], attempt);
    const lied = changed(honest, 3, { numerator: 1n });
    const judged = judgeEcdsa(seven.dealt.group, message, lied.slice(0, 6));
    expect(judged).to.deep.include({ culprits: [], suspects: [3] });
    const both = changed(lied, 6, { denominator: 1n });
    const certain = judgeEcdsa(seven.dealt.group, message, both);
    expect(certain).to.deep.include({ culprits: [3, 6], suspects: [], quorum: [1, 2, 4, 5, 7] });
  });

  it("do not make honest parties look like culprits when the signature is valid", () => {
    const honest = answersOf(allOf(5));
    const signature = signatureOf(honest.slice(0, 3)) ?? new Uint8Array();
    const s = BigInt(`0x${Buffer.from(signature.subarray(32)).toString("hex")}`);
    // Who answers last knows s, and keeps it in every quorum.
    const lied = changed(honest, 2, { denominator: 9n, numerator: (9n * s) % p256.order });
    expect(signatureOf(lied.slice(0, 3))).to.deep.equal(signature);
    const nobody = { signature, culprits: [], suspects: [] };
    expect(judgeEcdsa(group, message, lied.slice(0, 4))).to.deep.include(nobody);
    // With one more the others are enough to prove it, whoever is looked at first.
    for (const answers of [lied, lied.toReversed(), chance.shuffled(lied)]) {
      const judged = judgeEcdsa(group, message, answers);
      expect(judged).to.deep.include({ ...nobody, culprits: [2] });
    }
  });

  it("are rejected if their numbers are out of range", () => {
    const [answer] = answersOf([1, 2, 3]);
    const bytes = (...numbers: readonly bigint[]): Uint8Array =>
      Buffer.concat(numbers.map((number) => numberToBytes(number, 32)));
    const { r = 0n, numerator = 0n, denominator = 0n } = answer ?? {};
    expect(five.parsed(1, [bytes(r, denominator, numerator)])).to.deep.equal([answer]);
    for (const wrong of [
      bytes(0n, denominator, numerator),
      bytes(r, p256.order, numerator),
      bytes(r, denominator, p256.order),
      bytes(r, denominator),
      new Uint8Array(),
    ]) {
      expectCode(() => five.parsed(1, [wrong]), "ERR_INVALID_SIGNATURE_SHARE");
    }
    expectCode(() => five.parsed(6, [bytes(r, 1n, 1n)]), "ERR_INVALID_SIGNATURE_SHARE");
  });
});
