/** @module New shares of a key without its dealer: what they sign, what they hide, and what is none. */
import { readFileSync } from "node:fs";
import { expect } from "chai";
import * as fc from "fast-check";
import { bytesToNumber, numberToBytes, randomBelow } from "../../src/scheme/math/bytes.js";
import { withRecord } from "../../src/scheme/rsa/dealer.js";
import { elementLength, groupOrder } from "../../src/scheme/frost/edwards.js";
import { dealFrostKey, frost } from "../../src/scheme/frost/frost.js";
import { scalarOf } from "../../src/scheme/frost/attempt.js";
import {
  combineAll,
  type Contribution,
  dealOverIntegers,
  type GroupKey,
  openKey,
  parseKeyShare,
  parseSignatureShare,
  type PublicRecord,
  type Refresh,
  rsaKeyOf,
  serializeKeyShare,
  shoupIntegers,
  ShareSigner,
  type SignatureShare,
  subsets,
  verifyGroupKey,
  verifyKeyShare,
  verifyShareProof,
} from "../../src/scheme/index.js";
import { inverse } from "../../src/scheme/math/inverse.js";
import { evaluate, factorial, randomPolynomial } from "../../src/scheme/math/polynomial.js";
import {
  interpolationBound,
  maxRefreshes,
  multiplierOf,
  refreshLimit,
  secretLimit,
} from "../../src/scheme/rsa/sharing.js";
import { shoup, ShoupKey } from "../../src/scheme/rsa/shoup.js";
import {
  contribute,
  isSubShareOf,
  refreshedGroup,
  renewedShare,
} from "../../src/scheme/rsa/refresh.js";
import { referenceEdwards } from "./native/frost-reference.js";
import { toHex } from "../../src/base/util/encoding.js";
import { failure } from "../support/errors.js";
import { fixedRandom, ordinaryPrimes, testKey } from "../support/keys.js";
import { choices } from "./fixture.js";
import { allShares, encoded, expectCode, numRuns } from "./support.js";
import { runsAll } from "../support/slow.js";

/** Safe, and so short that a thousand refreshes take a second; the least that OpenSSL computes with. */
const smallPrimes = [
  0xef8b221166b4816fcdcc029ab3e0387e934a60b47da87e32b77cfdebe4a903ffn,
  0xf57308a6b454887484b2552e1dcb5e2c28e3a31fe5be702d149811ae7ef002f3n,
] as const;

interface Dealing {
  readonly group: GroupKey;
  /** Serialized; party i at index i-1. */
  readonly secrets: readonly Uint8Array[];
}

const publicExponent = 65537n;
const fromHex = (text: string): Uint8Array => Buffer.from(text, "hex");

/** As `dealKey` does it, for a modulus that it takes for too short. */
function small([parties, threshold]: readonly [number, number], seed: string): Dealing {
  const [p, q] = smallPrimes;
  const order = ((p - 1n) / 2n) * ((q - 1n) / 2n);
  const random = fixedRandom(seed);
  const exponent = inverse(publicExponent, order) ?? 0n;
  const polynomial = randomPolynomial(exponent, threshold, order, random);
  const root = randomBelow(p * q, random);
  const terms = { modulus: p * q, publicExponent, threshold, parties };
  const shareOf = (party: number): bigint => evaluate(polynomial, party, order);
  return serialized(withRecord(terms, shareOf, root ** 2n % (p * q)));
}

function serialized({ group, shares }: ReturnType<typeof withRecord>): Dealing {
  return { group, secrets: shares.map((share) => serializeKeyShare(share, group)) };
}

interface Refreshed extends Dealing {
  readonly parts: readonly Contribution[];
}

function refreshed({ group, secrets }: Dealing, seed: string): Refreshed {
  const dealers = Array.from({ length: group.threshold }, (_, i) => i);
  const parts = dealers.map((i) => contribute(group, fixedRandom(`${seed}/${i}`)));
  const next = secrets.map((secret, i) =>
    renewedShare(
      group,
      secret,
      parts.map((part) => part.pieceOf(i + 1)),
    ),
  );
  const commitments = parts.map((part) => part.commitments);
  return { group: refreshedGroup(group, commitments), secrets: next, parts };
}

/** Of all parties, for the message. */
function answers({ group, secrets }: Dealing, message: Uint8Array): SignatureShare[] {
  return secrets.map((secret, i) => {
    const signer = new ShareSigner(group, parseKeyShare(secret, group));
    return parseSignatureShare(group, i + 1, signer.sign(message));
  });
}

function expectSigning(dealing: Dealing, text: string): void {
  const { group } = dealing;
  const message = Uint8Array.from([1, ...fixedRandom(text)(group.modulusLength - 1)]);
  const all = answers(dealing, message);
  const made = new Set<string>();
  for (const quorum of subsets(all, group.threshold)) {
    const [signature] = combineAll(group, [message], [quorum]);
    expect(signature, `${text}: ${quorum.map(({ index }) => index).join()}`).to.not.equal(
      undefined,
    );
    made.add(Buffer.from(signature ?? []).toString("hex"));
  }
  expect(made.size).to.equal(1);
}

function expectWhole(dealing: Dealing): void {
  const { group, secrets } = dealing;
  expect(verifyGroupKey(group)).to.equal(true);
  for (const secret of secrets) {
    expect(verifyKeyShare(group, parseKeyShare(secret, group))).to.equal(true);
  }
}

describe("the refresh of key shares", function () {
  this.timeout(300_000);

  it("produces shares with which any k of n sign, for each kind of sharing", async () => {
    await fc.assert(
      fc.property(
        fc.constantFrom(...choices.slice(1)),
        fc.nat(99),
        fc.boolean(),
        (choice, seed, isOurs) => {
          const [parties, threshold] = choice;
          const random = fixedRandom(`${seed}`);
          const key = { ...ordinaryPrimes(512, `${seed}`), publicExponent };
          let dealing = isOurs
            ? small(choice, `${seed}`)
            : serialized(dealOverIntegers({ ...key, parties, threshold, random }));
          for (const time of [1, 2, 3]) {
            dealing = refreshed(dealing, `${seed}/${time}`);
            expectWhole(dealing);
            expectSigning(dealing, `${choice.join()} ${seed} ${time}`);
          }
        },
      ),
      { numRuns, seed: 1 },
    );
  });

  it("keeps shares within their length limit over a thousand refreshes", () => {
    // With the longest share after as many refreshes, for 2048 bits.
    const all = [
      [[3, 2], 2206],
      [[5, 3], 2216],
      [[7, 4], 2228],
    ] as const;
    for (const [choice, longest] of runsAll ? all : all.slice(0, 1)) {
      const first = small(choice, "thousand");
      let dealing: Dealing = first;
      for (let time = 1; time <= 1000; time++) {
        dealing = refreshed(dealing, `thousand/${time}`);
        if (time % 250 === 0) expectWhole(dealing);
        if (time % 250 === 0) expectSigning(dealing, `after ${time}`);
      }
      const lengths = dealing.secrets.map(
        (secret) => parseKeyShare(secret, dealing.group).secret.toString(2).length,
      );
      expect(Math.max(...lengths)).to.be.within(longest - 2048 + 512 - 6, longest - 2048 + 512);
    }
  });

  it("lengthens shares so little that signing costs about 9 % more after 20 refreshes", () => {
    const { group, shares } = testKey(2048, 5, 3);
    let dealing: Dealing = serialized({ group, shares });
    for (let time = 1; time <= 20; time++) dealing = refreshed(dealing, `20/${time}`);
    expectWhole(dealing);
    expectSigning(dealing, "after 20");
    const exponents = [serialized({ group, shares }), dealing].map(({ secrets, group: of }) =>
      secrets.map((secret) => (240n * parseKeyShare(secret, of).secret).toString(2).length),
    );
    // OpenSSL's time goes by words of 64 bits: 33 of them before.
    const words = exponents.map((bits) => Math.ceil(Math.max(...bits) / 64));
    expect((words[1] ?? 0) / (words[0] ?? 1)).to.be.below(1.1);
  });

  it("gives no signature from a mix of k-1 old shares and new ones", async () => {
    await fc.assert(
      fc.property(
        fc.constantFrom(...choices.slice(2, 5)),
        fc.nat(99),
        fc.nat(2),
        (choice, seed, later) => {
          const old =
            later === 0 ? small(choice, `${seed}`) : refreshed(small(choice, `${seed}`), "a");
          let now: Dealing = old;
          for (let time = 0; time <= later; time++) now = refreshed(now, `${seed}/${time}`);
          const message = Uint8Array.from([1, ...fixedRandom(`${seed}`)(63)]);
          const [before, after] = [answers(old, message), answers(now, message)];
          for (const quorum of subsets(after, choice[1])) {
            for (const stale of subsets(quorum, choice[1] - 1)) {
              const mixed = quorum.map((share) =>
                stale.includes(share) ? (before[share.index - 1] ?? share) : share,
              );
              for (const { group } of [old, now]) {
                expect(combineAll(group, [message], [mixed])).to.deep.equal([undefined]);
              }
            }
          }
        },
      ),
      { numRuns, seed: 2 },
    );
  });

  it("hides the key from an attacker with k-1 shares from before a refresh and k-1 from after it", () => {
    const modulus = 2n ** 256n - 189n;
    for (const [parties, threshold] of [...choices.slice(1), [6, 5], [8, 5]] as const) {
      const delta = factorial(parties);
      const all = Array.from({ length: parties }, (_, i) => i + 1);
      let most = 0n;
      for (const few of subsets(all, threshold - 1)) {
        // n!·L_i for L_i that is 0 at 0 and on C, but 1 at i: the shares there differ by up to m times that.
        let sum = 0n;
        for (const i of few) {
          let polynomial = [0n, delta];
          let divisor = BigInt(i);
          for (const j of few) {
            if (j === i) continue;
            polynomial = times(polynomial, BigInt(-j));
            divisor *= BigInt(i - j);
          }
          for (const coefficient of polynomial) {
            expect(coefficient % divisor, `${few.join()} of ${parties}`).to.equal(0n);
            const size = coefficient / divisor;
            sum += size < 0n ? -size : size;
          }
        }
        if (sum > most) most = sum;
      }
      expect(interpolationBound(parties, threshold) * delta >= most).to.equal(true);
      const terms = { modulus, parties, threshold };
      // Before and after: two polynomials.
      expect((2n * most * (modulus / 4n)) << 144n <= refreshLimit(terms)).to.equal(true);
      // Shares over the integers differ by n!·N·Π(1 - X/i), whose coefficients come to k at most.
      const whole = (2n * BigInt(threshold) * delta * modulus) << 144n;
      expect(refreshLimit({ ...terms, sharing: "integers" })).to.equal(whole);
      // Within a bit or two of what it takes.
      if (parties < 8)
        expect(interpolationBound(parties, threshold) * delta <= 4n * most).to.equal(true);
    }
  });

  it("draws enough random bytes for a coefficient's whole range, and the largest coefficients keep shares within their limit", () => {
    const { group } = small([3, 2], "range");
    const limit = refreshLimit(group);
    let drawn = 0;
    const random = (length: number): Uint8Array => {
      drawn = length;
      return new Uint8Array(length);
    };
    contribute(group, random);
    expect(drawn).to.equal(Math.ceil(limit.toString(2).length / 8));
    const longest = secretLimit({ ...group, verificationRoot: 4n });
    const lifted = (multiplierOf({ ...group, verificationRoot: 4n }) * group.modulus) / 4n;
    const sum = lifted + BigInt(maxRefreshes * 2) * (limit - 1n) * 3n;
    expect(sum < longest).to.equal(true);
  });

  it("detects a sub-share that does not match its dealer's commitments", () => {
    const dealing = small([5, 3], "wrong");
    const { group, parts } = refreshed(dealing, "wrong");
    const [one, two] = parts as [Contribution, Contribution];
    const check = (party: number, piece: Uint8Array, of = one): boolean =>
      isSubShareOf(dealing.group, party, of.commitments, piece);
    const piece = one.pieceOf(2);
    expect(check(2, piece)).to.equal(true);
    expect(check(3, piece)).to.equal(false);
    expect(check(2, piece, two)).to.equal(false);
    expect(check(6, piece)).to.equal(false);
    for (const wrong of [
      piece.with(40, (piece[40] ?? 0) ^ 1),
      piece.subarray(1),
      new Uint8Array(0),
    ]) {
      expect(check(2, wrong)).to.equal(false);
    }
    expect(
      check(
        2,
        piece.map(() => 255),
      ),
    ).to.equal(false);
    const [secret] = dealing.secrets as [Uint8Array];
    const pieces = parts.map((part) => part.pieceOf(1));
    const spoiled = pieces.with(1, two.pieceOf(2));
    const renewed = parseKeyShare(renewedShare(dealing.group, secret, spoiled), group);
    expect(verifyKeyShare(group, renewed)).to.equal(false);
    const huge = piece.map(() => 255);
    for (const few of [pieces.slice(1), pieces.with(0, huge), [...pieces, one.pieceOf(1)]]) {
      expectCode(() => renewedShare(dealing.group, secret, few), "ERR_INVALID_KEY_SHARE");
    }
  });

  it("rejects malformed commitments", () => {
    const { group } = small([5, 3], "commitments");
    const { commitments } = contribute(group, fixedRandom("one"));
    const [first, second] = commitments as [Uint8Array, Uint8Array];
    const zero = new Uint8Array(first.length);
    const factor = Uint8Array.from([
      ...new Uint8Array(32),
      ...Buffer.from(smallPrimes[0].toString(16), "hex"),
    ]);
    const wrong = [
      [first],
      [first, zero],
      [first, second.subarray(1)],
      [first, factor],
      [first, zero.fill(255)],
    ];
    for (const one of wrong) {
      expectCode(() => refreshedGroup(group, [one]), "ERR_INVALID_MESSAGE");
    }
    // What a dealer negates is used squared.
    const negated = (group.modulus - BigInt(`0x${Buffer.from(second).toString("hex")}`)).toString(
      16,
    );
    const other = Uint8Array.from(Buffer.from(negated.padStart(128, "0"), "hex"));
    expect(refreshedGroup(group, [[first, other]])).to.deep.equal(
      refreshedGroup(group, [commitments]),
    );
  });

  it("does not let the last dealer cancel out a party's share", async () => {
    const { group } = testKey(1024, 3, 2);
    const [one, two] = ["one", "two"].map((name) => contribute(group, fixedRandom(name)));
    const honest = one?.commitments[0] ?? new Uint8Array();
    // v_1' = v_1^(2·n!) · honest² · C²: its root is known where n! stands in the exponent.
    const lifted = (group.verificationKeys[0] ?? 1n) ** 6n % group.modulus;
    const product = (lifted * bytesToNumber(honest)) % group.modulus;
    const spiteful = numberToBytes(inverse(product, group.modulus) ?? 0n, group.modulusLength);
    const next = (): unknown => refreshedGroup(group, [[honest], [spiteful]]);
    expect((await failure(next, "ERR_INVALID_MESSAGE")).message).to.match(/party 1 .* no share/);
    expect(refreshedGroup(group, [[honest], two?.commitments ?? []]).parties).to.equal(3);

    const curve = referenceEdwards();
    const dealt = dealFrostKey(3, 2, { random: fixedRandom("ed") });
    const key = openKey(dealt.record);
    const math = frost.refresh as Refresh;
    const commitments = [curve.multiplyBase(scalarOf(7n))];
    // Minus what party 2 has, and half of that minus what the other one adds.
    const own = dealt.secretOf(2).subarray(-elementLength);
    const half = inverse(2n, groupOrder) ?? 0n;
    const minusHalf = scalarOf(groupOrder - half);
    const zero = new Uint8Array(elementLength);
    const part = curve.multiplyBase(curve.multiplyAdd(minusHalf, own, zero));
    const [added = zero] = commitments;
    const back = curve.multiply(scalarOf(groupOrder - 1n), added) ?? zero;
    const nextPoints = (): unknown => math.next(key, [commitments, [curve.add(part, back)]]);
    const refusal = await failure(nextPoints, "ERR_INVALID_MESSAGE");
    expect(refusal.message).to.match(/party 2 .* no share/);
  });

  it("leaves a key whose public record parses, whose share proofs verify, and that can be redealt", () => {
    const old = testKey(1024, 5, 3);
    const dealing = refreshed(refreshed(serialized(old), "one"), "two");
    const { record } = new ShoupKey(dealing.group);
    expect(record).to.deep.include({ algorithm: "rsa", scheme: "shoup" });
    const key = openKey(record);
    expect(rsaKeyOf(key)).to.deep.equal(dealing.group);
    const root = { ...record.numbers, verificationRoot: record.numbers["verificationBase"] };
    expectCode(() => openKey({ ...record, numbers: root } as PublicRecord), "ERR_INVALID_MESSAGE");

    const { group, secrets } = dealing;
    const message = encoded(group, "proven");
    const context = { keyId: "00112233445566778899aabbccddeeff", epoch: 2 };
    const signer = new ShareSigner(group, parseKeyShare(secrets[1] ?? new Uint8Array(), group));
    const share = parseSignatureShare(group, 2, signer.sign(message));
    const proof = signer.prove(message, context);
    expect(verifyShareProof(group, message, share, proof, context)).to.equal(true);
    expect(verifyShareProof(group, message, { ...share, index: 3 }, proof, context)).to.equal(
      false,
    );

    const dealt = shoup.deal(shoup.recover(key, secrets.slice(2)), 4, 3);
    expect(openKey(dealt.record).isSound()).to.equal(true);
    expect(dealt.record.numbers["modulus"]).to.deep.equal(record.numbers["modulus"]);
    expect(Object.keys(dealt.record.numbers)).to.not.include("verificationRoot");
    const [stale] = allShares(old, message);
    expect(
      key.combineAll(
        [message],
        [[stale as SignatureShare, ...answers(dealing, message).slice(1, 3)]],
      ),
    ).to.deep.equal([undefined]);

    const other = { ...ordinaryPrimes(1024), publicExponent };
    const whole = serialized(dealOverIntegers({ ...other, parties: 3, threshold: 2 }));
    const imported = refreshed(whole, "imported");
    const { record: next } = new ShoupKey(imported.group);
    expect(shoupIntegers.recover(openKey(next), imported.secrets.slice(1))).to.have.length(8 + 128);
  });

  it("recomputes a stored refresh of an Ed25519 key, whose shares belong to the result", async () => {
    const file = new URL("../../../test/vectors/ed25519-refresh.json", import.meta.url);
    const stored = JSON.parse(readFileSync(file, "utf8"));
    const key = openKey({
      ...stored.before,
      numbers: { public: fromHex(stored.before.numbers.public) },
    });
    const commitments = (stored.commitments as string[][]).map((all) => all.map(fromHex));
    const math = frost.refresh as Refresh;
    const record = math.next(key, commitments);
    expect(toHex(record.numbers["public"] as Uint8Array)).to.equal(stored.after.numbers.public);
    const next = openKey(record);
    expect(next.point).to.deep.equal(key.point);
    for (const [index, share] of (stored.shares as string[]).map(fromHex).entries()) {
      expect(await next.isShareOf(index + 1, share)).to.equal(true);
      expect(await key.isShareOf(index + 1, share)).to.equal(false);
    }
    const [first = []] = commitments;
    for (const wrong of [first.slice(1), [...first.slice(1), new Uint8Array(32)]]) {
      expectCode(() => math.next(key, [wrong]), "ERR_INVALID_MESSAGE");
    }
  });
});

/** The polynomial times (X + constant). */
function times(polynomial: readonly bigint[], constant: bigint): bigint[] {
  const product = [...polynomial.map((coefficient) => coefficient * constant), 0n];
  for (const [degree, coefficient] of polynomial.entries()) {
    product[degree + 1] = (product[degree + 1] ?? 0n) + coefficient;
  }
  return product;
}
