/**
 * @module What would give a P-256 key away, done without the signer's precautions and with them. The thief here has
 * stolen party 5, and reads the streams.
 */
import { createHash, randomBytes } from "node:crypto";
import { expect } from "chai";
import { bytesToNumber, modulo, numberToBytes } from "../../src/scheme/math/bytes.js";
import { commonPoints, scaleOf } from "../../src/scheme/ecdsa/common-points.js";
import { inverse } from "../../src/scheme/math/inverse.js";
import { combineEcdsa, type EcdsaAnswer } from "../../src/scheme/ecdsa/answers.js";
import { dealEcdsaKey } from "../../src/scheme/ecdsa/dealer.js";
import { exposedShare } from "../support/ecdsa.js";
import { multiplesOfBase, parsePoint, pointBytes, sumsOf } from "../../src/scheme/ecdsa/points.js";
import { EcdsaSigner } from "../../src/scheme/ecdsa/signer.js";
import { interpolation } from "../../src/scheme/math/polynomial.js";
import { derive } from "./native/ecdsa-reference.js";
import { messageOf, newRequest, P256Parties, signWith } from "./p256-parties.js";
import { expectCode, mutated } from "./support.js";
import { p256 } from "../../src/scheme/ecdsa/curves.js";

const divided = (value: bigint, by: bigint): bigint =>
  modulo(value * (inverse(modulo(by, p256.order), p256.order) ?? 0n), p256.order);

function atZero(parties: readonly number[], values: readonly bigint[], at = 0): bigint {
  const { denominator, coefficients } = interpolation(parties, at);
  const sum = values.reduce((total, value, i) => total + value * (coefficients[i] ?? 0n), 0n);
  return divided(sum, denominator);
}

const anyName = new Uint8Array(15);

describe("a nonce of threshold ECDSA on P-256", () => {
  // Tags would hide the checks behind them, which must hold against a party that has its share.
  const five = new P256Parties(3, 5, undefined, false);
  const { group } = five.dealt;
  const scalarOf = (party: number): bigint =>
    bytesToNumber(five.dealt.shares[party - 1]?.subarray(6, 38) ?? new Uint8Array());
  function randomOf(party: number, context: Uint8Array) {
    const share = five.shares[party - 1];
    if (share === undefined) throw new Error("no share");
    const { excluded, secrets } = share;
    return derive(p256, { ...secrets, party, excluded, context, names: anyName })[0];
  }
  const secret = atZero([1, 2], [1, 2].map(scalarOf));
  const quorum = [1, 2, 3];

  /** An answer without any precaution: the first nonce of a context, for any number, by any share. */
  function bare(party: number, context: Uint8Array, number: bigint, change = 0n): EcdsaAnswer {
    const random = randomOf(party, context);
    if (random === undefined) throw new Error("no share");
    const { nonce, factor, masks } = random;
    const r = rOf(context);
    return {
      index: party,
      r,
      denominator: (factor * nonce + masks[0]) % p256.order,
      numerator: modulo(factor * (number + r * (scalarOf(party) + change)) + masks[1], p256.order),
    };
  }

  function rOf(context: Uint8Array): bigint {
    const nonces = [1, 2].map((party) => randomOf(party, context)?.nonce ?? 0n);
    const [point = new Uint8Array()] = multiplesOfBase(p256, [atZero([1, 2], nonces)]);
    return (parsePoint(p256, point)?.x ?? 0n) % p256.order;
  }

  const sOf = (answers: readonly EcdsaAnswer[]): bigint => {
    const parties = answers.map(({ index }) => index);
    const of = (half: "numerator" | "denominator"): bigint =>
      atZero(
        parties,
        answers.map((one) => one[half]),
      );
    return divided(of("numerator"), of("denominator"));
  };

  it("reveals the private key if it is used for two messages", () => {
    const context = randomBytes(32);
    const [h1, h2] = [messageOf("one"), messageOf("two")].map(bytesToNumber) as [bigint, bigint];
    const [s1, s2] = [h1, h2].map((h) => sOf(quorum.map((party) => bare(party, context, h)))) as [
      bigint,
      bigint,
    ];
    const nonce = divided(h1 - h2, s1 - s2);
    expect(divided(s1 * nonce - h1, rOf(context))).to.equal(secret);
  });

  it("is refused for an input whose index does not fit into a byte", () => {
    const open = (first: number): unknown =>
      five.signer(1).open([messageOf("a")], { request: newRequest(), parties: quorum }, first);
    expect(open(255)).to.have.lengthOf(1);
    expectCode(() => open(256), "ERR_INVALID_ARGUMENT");
  });

  it("is unique to one message of one request, whichever field differs", () => {
    const [one, two] = [messageOf("one"), messageOf("two")];
    const request = newRequest();
    const questions: [messages: Uint8Array[], request: string, parties: number[]][] = [
      [[one, two], request, quorum],
      // The same inputs in another order, fewer and more of them, one of them twice.
      [[two, one], request, quorum],
      [[one], request, quorum],
      [[two], request, quorum],
      [[one, two, two], request, quorum],
      [[one, one], request, quorum],
      // Another request for the same, a second attempt, an explanation.
      [[one, two], newRequest(), quorum],
      // Other parties, for whom the nonce would count another number of times.
      [[one, two], request, [1, 2, 5]],
      [[one, two], request, [1, 2, 3, 4, 5]],
    ];
    const asked = questions.flatMap(([messages, of, parties]) =>
      five.answers(messages, { request: of, parties }).map(([answer], i) => ({
        r: answer?.r,
        answer,
        message: messages[i],
      })),
    );
    for (const { r, answer, message } of asked) {
      const same = asked.filter((other) => other.r === r);
      for (const other of same) expect(other).to.deep.equal({ r, answer, message });
    }
    const rs = new Set(asked.map(({ r }) => r));
    // Only what was asked a second time, in the same place of the same request, was answered a second time.
    expect([asked.length, rs.size]).to.deep.equal([17, 11]);
    // Nor does another dealing of whoever has the same secrets share one.
    const other = new P256Parties(3, 5, undefined, false);
    const [[answer] = []] = other.answers([one], { request, parties: quorum });
    expect(rs.has(answer?.r)).to.equal(false);
  });

  it("gives the recorded round messages and signature shares for a fixed key and request, unless the protocol version changes", () => {
    let drawn = 0;
    const random = (length: number): Uint8Array =>
      createHash("shake256", { outputLength: length }).update(`vector ${drawn++}`).digest();
    const dealt = dealEcdsaKey(p256, { threshold: 3, parties: 5, random });
    const parties = new P256Parties(3, 5, dealt, false);
    const attempt = { request: "5".repeat(64), parties: [1, 3, 4] };
    const messages = [messageOf("one"), messageOf("two")];
    const words = parties.words(messages, attempt);
    const hash = createHash("sha256");
    for (const party of attempt.parties) {
      for (const word of words.get(party) ?? []) hash.update(word);
      for (const answer of parties.sign(party, messages, attempt, words)) hash.update(answer);
    }
    // Increment `protocolVersion` in ecdsa/signer.ts before you change this: old requests can be asked again.
    expect(hash.digest("hex")).to.equal(
      "b12c09e76ee4daaeb05772373727d8f18a2faa6103988bb957e44a702eb856d9",
    );
  });

  it("reveals the key to one compromised party if an honest signature share has one wrong bit", () => {
    const context = randomBytes(32);
    const number = bytesToNumber(messageOf("text"));
    const change = 2n ** 77n;
    const right = [2, 3, 4].map((party) => bare(party, context, number));
    const wrong = bare(1, context, number, change);
    // What party 1 should have said follows from the others' answers, and so does its share of the secret factor.
    const should = atZero(
      [2, 3, 4],
      right.map(({ numerator }) => numerator),
      1,
    );
    const r = rOf(context);
    const ofFirst = divided(wrong.numerator - should, r * change);
    const stolen = randomOf(5, context);
    const factor = atZero([1, 5], [ofFirst, stolen?.factor ?? 0n]);
    const numerator = atZero(
      [2, 3, 4],
      right.map((one) => one.numerator),
    );
    expect(divided(divided(numerator, factor) - number, r)).to.equal(secret);
  });

  it("is never used by a party whose secrets are damaged, because the party stops signing", () => {
    const messages = [messageOf("text")];
    const attempt = { request: newRequest(), parties: [1, 2, 3, 4, 5] };
    // In the middle of x_1, and in a subset key.
    for (const at of [20, 6 + 32 + 40]) {
      for (const [isEarly, roundTags] of [
        [true, true],
        [true, false],
        [false, true],
        [false, false],
      ] as const) {
        const words = new P256Parties(3, 5, five.dealt, roundTags).words(messages, attempt);
        const bytes = Uint8Array.from(five.dealt.shares[0] ?? []);
        const signer = new EcdsaSigner(group, exposedShare(group, bytes), { roundTags });
        const flip = (): void => {
          bytes[at] = (bytes[at] ?? 0) ^ 4;
        };
        if (isEarly) flip();
        const [opening] = signer.open(messages, attempt, 0);
        if (!isEarly) flip();
        const heard = new Map([...words, [1, [opening?.word ?? new Uint8Array()]]]);
        expectCode(() => signWith(signer, messages, attempt, heard), "ERR_INVALID_KEY_SHARE");
        // For good, even where the bit turns back.
        flip();
        expectCode(() => signer.open(messages, attempt, 0), "ERR_INVALID_KEY_SHARE");
      }
      const damaged = mutated(five.dealt.shares[0] ?? new Uint8Array(), at, 1);
      const load = (): unknown => new EcdsaSigner(group, exposedShare(group, damaged));
      expectCode(load, "ERR_INVALID_KEY_SHARE");
    }
  });

  it("yields the same signature share if the key share's list of party subsets is corrupted after the signer was created", () => {
    const [messages, attempt] = [[messageOf("text")], { request: newRequest(), parties: quorum }];
    const words = five.words(messages, attempt);
    const share = exposedShare(group, five.dealt.shares[0] ?? new Uint8Array());
    const signer = new EcdsaSigner(group, share, { roundTags: false });
    share.excluded[0]?.fill(3);
    expect(signWith(signer, messages, attempt, words)).to.deep.equal(
      five.sign(1, messages, attempt, words),
    );
  });

  it("is not used for a message in which a bit has flipped since the party checked the round messages", () => {
    const message = Uint8Array.from(messageOf("text"));
    const attempt = { request: newRequest(), parties: quorum };
    const words = five.words([message], attempt);
    let isTurned = false;
    const round = {
      secret: new Uint8Array(),
      get words(): Uint8Array[] {
        if (!isTurned) message[20] = (message[20] ?? 0) ^ 1;
        isTurned = true;
        return quorum.map((party) => words.get(party)?.[0] ?? new Uint8Array());
      },
    };
    const { signers } = new P256Parties(3, 5, five.dealt, false);
    expectCode(() => signers[0]?.sign([message], attempt, [round], 0), "ERR_INVALID_KEY_SHARE");
  });

  it("is not used by a party whose own round message is missing, and the party does not then mark its key share as damaged", () => {
    const parties = [1, 2, 3, 4, 5];
    const words = five.words([messageOf("text")], { request: newRequest(), parties });
    const published = parties.map((party) => ({
      party,
      points: Buffer.concat((words.get(party) ?? []).map((word) => word.subarray(32))),
    }));
    const scale = scaleOf(parties, 1);
    expect(commonPoints(p256, published, 1, 1, scale)).to.have.length(1);
    expect(commonPoints(p256, published.slice(1), 1, 1, scale)).to.equal(undefined);
  });

  it("is not used, and the round fails, if one party's round message is replayed and another's is forged to match it", () => {
    const messages = [messageOf("text")];
    const attempt = { request: newRequest(), parties: [1, 2, 5] };
    const words = five.words(messages, attempt);
    const [replay = new Uint8Array()] =
      five.words(messages, { ...attempt, request: newRequest() }).get(2) ?? [];
    const [own = new Uint8Array()] = words.get(1) ?? [];
    const [ownPoint, replayed] = [own, replay].map((word) => parsePoint(p256, word.subarray(32)));
    if (ownPoint === undefined || replayed === undefined) throw new Error("no point");
    // On the line through both, at 5: 4·P₂ − 3·P₁.
    const [fitting] = sumsOf(p256, [
      [
        { factor: 4, point: replayed },
        { factor: -3, point: ownPoint },
      ],
    ]);
    if (fitting === undefined) throw new Error("no point");
    const published = [
      { party: 1, points: pointBytes(p256, ownPoint) },
      { party: 2, points: pointBytes(p256, replayed) },
      { party: 5, points: pointBytes(p256, fitting) },
    ];
    // By themselves the points agree, on an R that nobody else will have.
    expect(commonPoints(p256, published, 1, 1, scaleOf(attempt.parties, 1))).to.have.length(1);
    const forged = Buffer.concat([
      own.subarray(0, 32),
      numberToBytes(fitting.x, 32),
      numberToBytes(fitting.y, 32),
    ]);
    const heard = new Map([
      [1, [own]],
      [2, [replay]],
      [5, [forged]],
    ]);
    expectCode(() => five.sign(1, messages, attempt, heard), "ERR_ROUND_FAILED");
  });

  it("yields no signature if its signature shares are combined for another message, or are zero", () => {
    const message = messageOf("text");
    const context = randomBytes(32);
    const answers = quorum.map((party) => bare(party, context, bytesToNumber(message)));
    expect(combineEcdsa(group, [message], [answers])[0]).to.have.length(64);
    expect(combineEcdsa(group, [messageOf("other")], [answers])).to.deep.equal([undefined]);
    const zero = answers.map((one) => ({ ...one, numerator: 0n, denominator: 0n }));
    expect(combineEcdsa(group, [message], [zero])).to.deep.equal([undefined]);
  });
});
