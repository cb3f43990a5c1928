/**
 * @module Ed25519 by FROST: the vectors of RFC 9591, and @noble/curves' implementation as the judge. What a party must
 * never do with its nonces.
 */
import { createHash } from "node:crypto";
import { ed25519_FROST as judge } from "@noble/curves/ed25519.js";
import { expect } from "chai";
import * as fc from "fast-check";
import { RoundError } from "../../src/base/errors.js";
import { dealFrostKey, frost, FrostKey } from "../../src/scheme/frost/frost.js";
import { FrostSigner } from "../../src/scheme/frost/signer.js";
import type { Attempt, Dealt, PublicRecord, Signer } from "../../src/scheme/index.js";
import { publicPoints } from "../../src/scheme/frost/edwards.js";
import { availablePoints, portableEdwards } from "../../src/scheme/frost/arithmetic.js";
import { nativeEdwards } from "../../src/scheme/frost/native.js";
import { fixedRandom } from "../support/keys.js";
import { frostGroupOf } from "./frost-group.js";
import { expectCode, fromHex, toHex } from "./support.js";
import { isSlow } from "../support/slow.js";

/** RFC 9591, appendix E.1. */
const vector = {
  publicKey: "15d21ccd7ee42959562fc8aa63224c8851fb3ec85a3faf66040d380fb9738673",
  secret: "7b1c33d3f5291d85de664833beb1ad469f7fb6025a0ec78b3a790c6e13a98304",
  message: "74657374",
  signers: [
    {
      party: 1,
      secret: "929dcc590407aae7d388761cddb0c0db6f5627aea8e217f4a033f2ec83d93509",
      random: [
        "0fd2e39e111cdc266f6c0f4d0fd45c947761f1f5d3cb583dfcb9bbaf8d4c9fec",
        "69cd85f631d5f7f2721ed5e40519b1366f340a87c2f6856363dbdcda348a7501",
      ],
      word:
        "b5aa8ab305882a6fc69cbee9327e5a45e54c08af61ae77cb8207be3d2ce13de3" +
        "67e98ab55aa310c3120418e5050c9cf76cf387cb20ac9e4b6fdb6f82a469f932",
      share: "001719ab5a53ee1a12095cd088fd149702c0720ce5fd2f29dbecf24b7281b603",
    },
    {
      party: 3,
      secret: "d3cb090a075eb154e82fdb4b3cb507f110040905468bb9c46da8bdea643a9a02",
      random: [
        "86d64a260059e495d0fb4fcc17ea3da7452391baa494d4b00321098ed2a0062f",
        "13e6b25afb2eba51716a9a7d44130c0dbae0004a9ef8d7b5550c8a0e07c61775",
      ],
      share: "bd86125de990acc5e1f13781d8e32c03a9bbd4c53539bbc106058bfd14326007",
    },
  ],
  signature:
    "36282629c383bb820a88b71cae937d41f2f2adfcc3d02e55507e2fb9e2dd3cbe" +
    "bd9d2b0844e49ae0f3fa935161e1419aab7b47d21a37ebeae1f17d4987b3160b",
} as const;

const message = Buffer.from("example. 3600 IN DNSKEY 257 3 15 …");

function thrown(call: () => unknown): Error {
  try {
    call();
  } catch (error) {
    if (error instanceof Error) return error;
  }
  throw new Error("expected a failure");
}

describe("threshold Ed25519 signing with FROST", function () {
  this.timeout(60_000);
  const curve = { ...availablePoints(), ...nativeEdwards()! };

  interface Party {
    readonly party: number;
    readonly signer: Signer;
  }
  function partiesOf(dealt: Dealt, parties: readonly number[]): Party[] {
    const key = new FrostKey(dealt.record);
    return parties.map((party) => ({ party, signer: key.signer(dealt.secretOf(party)) }));
  }
  /** What the parties answer when all are honest, by party. */
  function answersOf(
    parties: readonly Party[],
    messages: readonly Uint8Array[],
    attempt: Attempt,
    change: (words: Uint8Array[], to: number) => Uint8Array[] = (words) => words,
  ): Uint8Array[][] {
    const opened = parties.map(({ signer }) => signer.open?.(messages, attempt, 0) ?? []);
    return parties.map(({ party, signer }, i) => {
      const rounds = (opened[i] ?? []).map(({ secret }, input) => ({
        secret,
        words: change(
          opened.map((one) => one[input]?.word ?? new Uint8Array()),
          party,
        ),
      }));
      return signer.sign(messages, attempt, rounds, 0);
    });
  }
  const attemptOf = (parties: readonly number[]): Attempt => ({ request: "", parties });
  const deal = (parties: number, threshold: number, seed = "frost"): Dealt =>
    dealFrostKey(parties, threshold, { random: fixedRandom(seed) });

  it("reproduces the signature shares and the signature of RFC 9591's test vector", () => {
    const publicKey = fromHex(vector.publicKey);
    const verificationKeys = [1, 2, 3].map((party) => {
      const known = vector.signers.find((one) => one.party === party);
      return known === undefined ? publicKey : curve.multiplyBase(fromHex(known.secret));
    });
    const group = { publicKey, verificationKeys, threshold: 2, parties: 3 };
    expect(toHex(curve.multiplyBase(fromHex(vector.secret)))).to.equal(vector.publicKey);
    const parties = vector.signers.map(({ party, secret, random }) => {
      const next = (): Uint8Array => fromHex(random.join(""));
      return { party, signer: new FrostSigner(curve, group, party, fromHex(secret), next) };
    });
    const attempt = attemptOf([1, 3]);
    const answers = answersOf(parties, [fromHex(vector.message)], attempt).map(([one]) => one);
    for (const [i, { share }] of vector.signers.entries()) {
      expect(toHex(answers[i]?.subarray(32, 64) ?? new Uint8Array())).to.equal(share);
    }
    expect(toHex(answers[0]?.subarray(64, 128) ?? new Uint8Array())).to.equal(
      vector.signers[0].word,
    );
    const numbers = { public: Buffer.concat([publicKey, ...verificationKeys]) };
    const record = { algorithm: "ed25519", scheme: "frost", threshold: 2, parties: 3, numbers };
    const key = new FrostKey(record);
    const shares = answers.map((bytes, i) =>
      key.parseShare(vector.signers[i]?.party ?? 0, bytes ?? new Uint8Array(), attempt),
    );
    const [signature] = key.combineAll([fromHex(vector.message)], [shares]);
    expect(toHex(signature ?? new Uint8Array())).to.equal(vector.signature);
  });

  it("gives the same results without native code", () => {
    const everywhere = { ...publicPoints, ...portableEdwards(publicPoints) };
    const small = Buffer.from(`01${"00".repeat(31)}`, "hex");
    const results = [curve, everywhere].map((one) => {
      const numbers = [1, 2, 3].map((i) =>
        one.reduce(createHash("sha512").update(`${i}`).digest()),
      );
      const [a = small, b = small, c = small] = numbers;
      const [point, other] = [one.multiplyBase(a), one.multiplyBase(b)];
      const products = [one.multiply(c, point), one.multiply(c, small)];
      const isPoint = [point, small, a, b, c].map((bytes) => one.isGenerator(bytes));
      const sums = [one.add(point, other), one.multiplyAdd(a, b, c)];
      return [...numbers, point, ...products, ...sums]
        .map((bytes) => toHex(bytes ?? new Uint8Array()))
        .concat(isPoint.join());
    });
    expect(results[1]).to.deep.equal(results[0]);
  });

  it("validates points identically with and without native code, including invalid or truncated points", () => {
    const [small, none] = [`01${"00".repeat(31)}`, "07".repeat(32)].map(fromHex);
    const scalar = curve.reduce(createHash("sha512").update("scalar").digest());
    const point = curve.multiplyBase(scalar);
    const all = [point, small, none, point.subarray(1), new Uint8Array()].flatMap(
      (one) => one ?? [],
    );
    expect(availablePoints()).to.not.equal(publicPoints);
    const answers = [curve, publicPoints].map((points) => {
      const answer = (call: () => unknown): string => {
        try {
          const found = call();
          return found instanceof Uint8Array ? toHex(found) : String(found);
        } catch (error) {
          return error instanceof RangeError ? "none" : String(error);
        }
      };
      return all.flatMap((one) => [
        answer(() => points.isGenerator(one)),
        answer(() => points.multiply(scalar, one)),
        answer(() => points.multiply(one, point)),
        answer(() => points.add(point, one)),
      ]);
    });
    expect(answers[1]).to.deep.equal(answers[0]);
  });

  it("interoperates with an independent implementation, party by party", () => {
    const dealt = judge.trustedDealer({ min: 2, max: 3 });
    const ids = [1, 2, 3].map((party) => judge.Identifier.fromNumber(party));
    const points = ids.map((id) => dealt.public.verifyingShares[id] ?? new Uint8Array());
    const [publicKey = new Uint8Array()] = dealt.public.commitments;
    const numbers = { public: Buffer.concat([publicKey, ...points]) };
    const record: PublicRecord = {
      algorithm: "ed25519",
      scheme: "frost",
      threshold: 2,
      parties: 3,
      numbers,
    };
    const key = new FrostKey(record);
    expect(key.isSound()).to.equal(true);
    const [id = "", other = ""] = ids;
    const [ours, theirs] = [dealt.secretShares[id], dealt.secretShares[other]];
    if (ours === undefined || theirs === undefined) throw new Error("no share");
    const secret = Buffer.concat([Buffer.from("THKF"), Uint8Array.of(1, 1), ours.signingShare]);
    const signer = key.signer(secret);
    const attempt = attemptOf([1, 2]);
    const [opening] = signer.open?.([message], attempt, 0) ?? [];
    if (opening === undefined) throw new Error("no opening");
    const { nonces, commitments } = judge.commit(theirs);
    const words = [opening.word, Buffer.concat([commitments.hiding, commitments.binding])];
    const list = [
      { identifier: id, hiding: opening.word.slice(0, 32), binding: opening.word.slice(32) },
      commitments,
    ];
    const [share = new Uint8Array()] = signer.sign([message], attempt, [{ ...opening, words }], 0);
    const response = share.slice(32, 64);
    expect(judge.verifyShare(dealt.public, list, message, id, response)).to.equal(true);
    const second = judge.signShare(theirs, dealt.public, nonces, list, message);
    const bytes = Buffer.concat([share.subarray(0, 32), second, ...words]);
    const shares = [key.parseShare(1, share, attempt), key.parseShare(2, bytes, attempt)];
    const [signature] = key.combineAll([message], [shares]);
    expect(key.verify(message, signature ?? new Uint8Array())).to.equal(true);
  });

  it("signs any message with any k of n parties", () => {
    for (const [parties, threshold] of [
      [1, 1],
      [3, 2],
      [5, 3],
      [9, 5],
    ] as const) {
      const dealt = deal(parties, threshold);
      const key = new FrostKey(dealt.record);
      expect(key.isSound()).to.equal(true);
      const all = Array.from({ length: parties }, (_, i) => i + 1);
      const asked = all.slice(-threshold);
      const messages = ["", "a", "b".repeat(5000)].map((text) => Buffer.from(text));
      const answers = answersOf(partiesOf(dealt, asked), messages, attemptOf(asked));
      const shares = messages.map((_, input) =>
        asked.map((party, i) =>
          key.parseShare(party, answers[i]?.[input] ?? new Uint8Array(), attemptOf(asked)),
        ),
      );
      for (const [i, signature] of key.combineAll(messages, shares).entries()) {
        expect(key.verify(messages[i] ?? message, signature ?? new Uint8Array())).to.equal(true);
      }
      const few = shares.map((one) => one.slice(1));
      expect(key.combineAll(messages, few)).to.deep.equal(messages.map(() => undefined));
    }
  });

  it("reconstructs the key from any k shares, and redeals it under the same public key", async () => {
    const old = deal(5, 3);
    const key = new FrostKey(old.record);
    const secrets = [5, 2, 3].map((party) => old.secretOf(party));
    const whole = (await frost.recover?.(key, secrets)) ?? new Uint8Array();
    const dealt = await frost.deal?.(whole, 7, 4);
    if (dealt === undefined) throw new Error("it is not dealt");
    const next = new FrostKey(dealt.record);
    expect(next.isSound()).to.equal(true);
    expect(toHex(next.point)).to.equal(toHex(key.point));
    expect(next.isShareOf(2, dealt.secretOf(2))).to.equal(true);
    const [one = whole, two = whole] = secrets;
    const foreign = deal(5, 3, "another").secretOf(1);
    for (const wrong of [[one, two], [one, two, two], [one, two, foreign], []]) {
      expectCode(() => frost.recover?.(key, wrong), "ERR_INVALID_KEY_SHARE");
    }
  });

  describe("one party", () => {
    const asked = [1, 2, 3];
    let dealt: Dealt;
    let key: FrostKey;
    let parties: Party[];
    beforeEach(() => {
      dealt = deal(5, 3);
      key = new FrostKey(dealt.record);
      parties = partiesOf(dealt, asked);
    });

    it("uses its nonces once, and erases them before computing the share", () => {
      const [one] = parties;
      const attempt = attemptOf(asked);
      const opened = parties.map(({ signer }) => signer.open?.([message], attempt, 0)[0]);
      const words = opened.map((opening) => opening?.word ?? new Uint8Array());
      const secret = opened[0]?.secret ?? new Uint8Array();
      const nonces = Uint8Array.from(secret);
      expect(one?.signer.sign([message], attempt, [{ secret, words }], 0)).to.have.length(1);
      expect(secret.every((byte) => byte === 0)).to.equal(true);
      const again = thrown(() => one?.signer.sign([message], attempt, [{ secret, words }], 0));
      expect(again).to.be.instanceOf(RoundError);
      // Also when it comes to nothing.
      secret.set(nonces);
      thrown(() => one?.signer.sign([message], attempt, [{ secret, words: words.slice(1) }], 0));
      expect(secret.every((byte) => byte === 0)).to.equal(true);
    });

    it("leaves no copy of its share in Node.js's shared buffer pool", () => {
      const secret = dealt.secretOf(1);
      const share = Buffer.from(secret.buffer, secret.byteOffset + secret.length - 32, 32);
      const before = Buffer.allocUnsafe(1).buffer;
      answersOf(parties, [message], attemptOf(asked));
      for (const pool of [before, Buffer.allocUnsafe(1).buffer]) {
        expect(Buffer.from(pool).includes(share)).to.equal(false);
      }
      const pools = [Buffer.allocUnsafe(1).buffer];
      const planted = Buffer.from(share);
      pools.push(Buffer.allocUnsafe(1).buffer);
      expect(pools.some((pool) => Buffer.from(pool).includes(share))).to.equal(true);
      planted.fill(0);
    });

    it("commits to new nonces for every request, even if another process has its share", () => {
      const attempt = attemptOf(asked);
      const again = partiesOf(dealt, [1]);
      const words = [...parties.slice(0, 1), ...again].flatMap(({ signer }) =>
        Array.from({ length: 10 }, () => signer.open?.([message, message], attempt, 0)),
      );
      const texts = words.flatMap((all = []) =>
        all.flatMap(({ word }) => [toHex(word.subarray(0, 32)), toHex(word.subarray(32))]),
      );
      expect(new Set(texts)).to.have.property("size", 80);
    });

    it("sends no signature share after a bit flip in its secret, because that would leak the bit", () => {
      const group = frostGroupOf(dealt.record);
      for (const bit of [0, 77, 255]) {
        const secret = dealt.secretOf(1).slice(-32);
        const signer = new FrostSigner(curve, group, 1, secret);
        const others = parties.slice(1);
        const honest = answersOf([{ party: 1, signer }, ...others], [message], attemptOf(asked));
        expect(honest).to.have.length(3);
        secret[bit >> 3] = (secret[bit >> 3] ?? 0) ^ (1 << (bit & 7));
        expectCode(
          () => answersOf([{ party: 1, signer }, ...others], [message], attemptOf(asked)),
          "ERR_INVALID_KEY_SHARE",
        );
      }
    });

    it("refuses to sign if its own commitment is swapped with another party's", () => {
      const swapped = (words: Uint8Array[], to: number): Uint8Array[] =>
        to === 1 ? [words[1] ?? message, words[0] ?? message, ...words.slice(2)] : words;
      const error = thrown(() => answersOf(parties, [message], attemptOf(asked), swapped));
      expect(error.message).to.contain("commitments do not match");
    });

    it("refuses invalid commitments, and identifies their senders", () => {
      const small = Buffer.from(
        "c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a",
        "hex",
      );
      const neutral = Buffer.from(`01${"00".repeat(31)}`, "hex");
      const isPoint = (bytes: Uint8Array): boolean => curve.isGenerator(bytes);
      const none = createHash("sha256").update("no point").digest();
      expect([small, neutral, none].some(isPoint)).to.equal(false);
      const good = curve.multiplyBase(Uint8Array.of(7, ...new Uint8Array(31)));
      // Off by a point of small order.
      const mixed = curve.add(good, small);
      for (const bad of [small, neutral, mixed, none, good.subarray(1)]) {
        for (const word of [Buffer.concat([bad, good]), Buffer.concat([good, bad])]) {
          const change = (words: Uint8Array[], to: number): Uint8Array[] =>
            to === 1 ? words.map((one, i) => (i === 1 ? word : one)) : words;
          const error = thrown(() => answersOf(parties, [message], attemptOf(asked), change));
          expect(error).to.be.instanceOf(RoundError).with.property("parties").deep.equal([2]);
        }
      }
    });

    it("signs only with enough distinct parties of the key, including itself", () => {
      const [first] = parties;
      for (const wrong of [
        [1, 2],
        [1, 2, 2],
        [1, 2, 6],
        [0, 1, 2],
        [1, 2.5, 3],
        [2, 3, 4],
      ]) {
        expectCode(
          () => first?.signer.open?.([message], attemptOf(wrong), 0),
          "ERR_INVALID_ARGUMENT",
        );
      }
    });

    it("that sends an invalid share is identified by it, and no other party is blamed", async () => {
      await fc.assert(
        fc.property(
          fc.integer({ min: 0, max: 2 }),
          fc.integer({ min: 0, max: 255 }),
          (liar, byte) => {
            const answers = answersOf(parties, [message], attemptOf(asked)).map(([one]) => one);
            const wrong = Uint8Array.from(answers[liar] ?? []);
            wrong[byte] = (wrong[byte] ?? 0) ^ 1;
            const bytes = answers.map((one, i) => (i === liar ? wrong : (one ?? wrong)));
            let shares;
            try {
              shares = bytes.map((one, i) => key.parseShare(i + 1, one, attemptOf(asked)));
            } catch {
              // Out of range: its party is named at once.
              return;
            }
            const [signature] = key.combineAll([message], [shares]);
            const alone = shares.slice(liar, liar + 1);
            expect(key.judge(message, alone)?.culprits).to.deep.equal([liar + 1]);
            // All that counts of it beside others is its number.
            if (signature !== undefined) {
              expect(byte).not.to.be.within(32, 63);
              expect(key.verify(message, signature)).to.equal(true);
              return;
            }
            expect(key.judge(message, shares)?.culprits).to.deep.equal([liar + 1]);
          },
        ),
        { numRuns: isSlow ? 300 : 12 },
      );
    });

    it("that sends conflicting commitments makes signing fail, but the shares prove no culprit", () => {
      const [word] = parties[1]?.signer.open?.([message], attemptOf(asked), 0) ?? [];
      const change = (words: Uint8Array[], to: number): Uint8Array[] =>
        to === 3 ? words.map((one, i) => (i === 1 ? (word?.word ?? one) : one)) : words;
      const answers = answersOf(parties, [message], attemptOf(asked), change);
      const shares = answers.map(([one], i) =>
        key.parseShare(i + 1, one ?? new Uint8Array(), attemptOf(asked)),
      );
      const { signature, culprits, suspects } = key.judge(message, shares) ?? {};
      expect({ signature, culprits, suspects }).to.deep.equal({
        signature: undefined,
        culprits: [],
        suspects: [1, 2, 3],
      });
    });
  });

  it("lets each party verify its share, and reject another party's or an overlong one", () => {
    const dealt = deal(5, 3);
    const key = new FrostKey(dealt.record);
    const secret = dealt.secretOf(2);
    expect(key.isShareOf(2, secret)).to.equal(true);
    expect(key.isShareOf(1, secret)).to.equal(false);
    const other = new FrostKey(deal(5, 3, "other").record);
    expect(other.isShareOf(2, secret)).to.equal(false);
    // The same point, and wrong shares.
    const stretched = Uint8Array.from(secret);
    stretched[stretched.length - 1] = (stretched.at(-1) ?? 0) | 0x80;
    for (const wrong of [stretched, secret.subarray(1), new Uint8Array()]) {
      expectCode(() => key.isShareOf(2, wrong), "ERR_INVALID_KEY_SHARE");
    }
  });

  it("rejects a dealing whose public values do not lie on one polynomial", () => {
    const { record } = deal(5, 3);
    const numbers = Uint8Array.from(record.numbers["public"] as Uint8Array);
    const foreign = deal(5, 3, "other").record.numbers["public"] as Uint8Array;
    for (let party = 0; party <= 5; party++) {
      const changed = Uint8Array.from(numbers);
      changed.set(foreign.subarray(party * 32, party * 32 + 32), party * 32);
      expect(new FrostKey({ ...record, numbers: { public: changed } }).isSound()).to.equal(false);
    }
    for (const wrong of [numbers.subarray(1), new Uint8Array(), [numbers]]) {
      expectCode(
        () => new FrostKey({ ...record, numbers: { public: wrong } }),
        "ERR_INVALID_MESSAGE",
      );
    }
    expectCode(() => new FrostKey({ ...record, threshold: 2 }), "ERR_INVALID_MESSAGE");
  });

  it("signs whole messages, and accepts no hash parameter", () => {
    const key = new FrostKey(deal(3, 2).record);
    const data = new Uint8Array(65_536);
    expect(key.encode({ encoding: "eddsa", data })).to.equal(data);
    const code = "ERR_UNSUPPORTED_MECHANISM";
    expectCode(() => key.encode({ encoding: "raw", data }), code);
    expectCode(() => key.encode({ encoding: "eddsa", hash: "sha512", data }), code);
  });
});
