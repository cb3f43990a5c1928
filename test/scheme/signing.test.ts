import { expect } from "chai";
import * as fc from "fast-check";
import { HsmError, InvalidSignatureShareError } from "../../src/base/errors.js";
import { numberToBytes } from "../../src/scheme/math/bytes.js";
import {
  combine,
  combineAll,
  findQuorum,
  parseKeyShare,
  parseSignatureShare,
  serializeKeyShare,
  ShareSigner,
  type SignatureShare,
  verifyShareProof,
  verifySignature,
} from "../../src/scheme/index.js";
import { KeyShare } from "../../src/scheme/rsa/key-share.js";
import { testKey } from "../support/keys.js";
import {
  choices,
  context,
  group,
  key,
  length,
  message,
  modulus,
  replaced,
  shares,
  signature,
} from "./fixture.js";
import {
  allShares,
  encoded,
  expectCode,
  hollowMessages,
  mutated,
  numRuns,
  signersOf,
  toHex,
} from "./support.js";
import { leaksIn, printed } from "../support/needles.js";
import { rejection } from "../support/errors.js";

describe("one party's RSA signer", () => {
  it("computes the same signature share each time for the same message", () => {
    const signer = new ShareSigner(group, key.shares[0] as KeyShare);
    expect(signer.sign(message)).to.deep.equal(signer.sign(message));
    expect(signer.sign(message)).to.have.length(length);
  });

  it("refuses a message that is out of range for the modulus", () => {
    const [signer] = signersOf(key) as [ShareSigner];
    for (const bytes of [
      new Uint8Array(length),
      numberToBytes(1n, length),
      numberToBytes(modulus - 1n, length),
      numberToBytes(modulus, length),
      new Uint8Array(length).fill(255),
      message.subarray(1),
      Uint8Array.from([0, ...message]),
      new Uint8Array(),
    ]) {
      expectCode(() => signer.sign(bytes), "ERR_INVALID_ARGUMENT");
      expectCode(() => signer.prove(bytes, context), "ERR_INVALID_ARGUMENT");
      expectCode(() => combine(group, bytes, shares.slice(0, 3)), "ERR_INVALID_ARGUMENT");
      expectCode(() => findQuorum(group, bytes, shares), "ERR_INVALID_ARGUMENT");
    }
  });

  for (const [name, bytes] of hollowMessages(key)) {
    it(`refuses a message that is ${name} modulo the factors, because its valid shares would look invalid`, () => {
      const [signer] = signersOf(key) as [ShareSigner];
      expectCode(() => signer.sign(bytes), "ERR_INVALID_ARGUMENT");
      expectCode(() => signer.signAll([message, bytes]), "ERR_INVALID_ARGUMENT");
      expectCode(() => signer.prove(bytes, context), "ERR_INVALID_ARGUMENT");
      const wrong = shares.with(0, { index: 1, value: 2n });
      expectCode(() => findQuorum(group, bytes, wrong), "ERR_INVALID_ARGUMENT");
      const [share] = shares as [SignatureShare];
      expectCode(
        () =>
          verifyShareProof(
            group,
            bytes,
            share,
            new Uint8Array(1 + 3 * length + 65).fill(1),
            context,
          ),
        "ERR_INVALID_ARGUMENT",
      );
    });
  }

  it("makes no signature share or share proof after its key share is erased", () => {
    const share = parseKeyShare(serializeKeyShare(key.shares[0] as KeyShare, group), group);
    const signer = new ShareSigner(group, share);
    signer.erase();
    expectCode(() => signer.sign(message), "ERR_KEY_NOT_ACTIVE");
    expectCode(() => signer.prove(message, context), "ERR_KEY_NOT_ACTIVE");
    expect(share.secret).to.equal(key.shares[0]?.secret);
  });

  it("can be created only for a party of the key", () => {
    for (const index of [0, 6, 1.5, NaN]) {
      const share = new KeyShare(index, new Uint8Array(length).fill(1));
      expect(() => new ShareSigner(group, share)).to.throw(RangeError);
    }
  });
});

describe("an RSA signature share", () => {
  const right = numberToBytes(shares[0]?.value ?? 0n, length);

  it("round-trips through serialisation", async () => {
    await fc.assert(
      fc.property(fc.integer({ min: 1, max: 5 }), fc.string(), (index, text) => {
        const bytes = signersOf(key)[index - 1]?.sign(encoded(group, text)) ?? new Uint8Array();
        const share = parseSignatureShare(group, index, bytes);
        expect(share.index).to.equal(index);
        expect(numberToBytes(share.value, length)).to.deep.equal(bytes);
      }),
      { numRuns },
    );
  });

  it("is refused from an unknown party, and nobody is blamed", () => {
    for (const index of [0, -1, 6, 33, 1.5, NaN, Infinity]) {
      expect(() => parseSignatureShare(group, index, right))
        .to.throw(InvalidSignatureShareError)
        .with.property("culprits")
        .that.deep.equals([]);
    }
  });

  const outOfRange: Record<string, Uint8Array> = {
    "0": new Uint8Array(length),
    "1": numberToBytes(1n, length),
    "N-1": numberToBytes(modulus - 1n, length),
    N: numberToBytes(modulus, length),
    "beyond N": new Uint8Array(length).fill(255),
    "-x": numberToBytes(modulus - (shares[0]?.value ?? 0n), length),
    "(N+1)/2": numberToBytes((modulus + 1n) / 2n, length),
    "no bytes": new Uint8Array(),
    "one byte too few": right.subarray(1),
    "one byte too many": Uint8Array.from([0, ...right]),
    "a megabyte": new Uint8Array(1 << 20).fill(1),
  };
  for (const [name, bytes] of Object.entries(outOfRange)) {
    it(`is refused when it is ${name}, and its party named`, () => {
      expect(() => parseSignatureShare(group, 1, bytes))
        .to.throw(InvalidSignatureShareError)
        .that.deep.includes({ code: "ERR_INVALID_SIGNATURE_SHARE", culprits: [1] });
    });
  }

  it("that has a factor in common with N makes no signature, and its party is named", () => {
    for (const value of [key.p, 3n * key.q]) {
      const spoiled = parseSignatureShare(group, 1, numberToBytes(value, length));
      const quorum = [spoiled, ...shares.slice(1, 3)];
      expectCode(() => combine(group, message, quorum), "ERR_COMBINE_FAILED");
      const found = findQuorum(group, message, [spoiled, ...shares.slice(1)]);
      expect(found?.culprits).to.deep.equal([1]);
      const proof = signersOf(key)[0]?.prove(message, context) ?? new Uint8Array();
      expect(verifyShareProof(group, message, spoiled, proof, context)).to.equal(false);
    }
  });

  it("is found wrong after a change of any byte", () => {
    for (let position = 0; position < length; position++) {
      let result;
      try {
        const changed = parseSignatureShare(group, 1, mutated(right, position, 0x10));
        result = findQuorum(group, message, [changed, ...shares.slice(1)])?.culprits;
      } catch (error) {
        result = (error as InvalidSignatureShareError).culprits;
      }
      expect(result).to.deep.equal([1]);
    }
  });
});

describe("the combination of RSA signature shares", () => {
  it("gives the same signature for any k of n shares, in any order", async () => {
    await fc.assert(
      fc.property(
        fc.constantFrom(...choices),
        fc.string(),
        fc.iterator(fc.nat(), { minLength: Infinity }),
        (choice, text, ranks) => {
          const [parties, threshold] = choice;
          const dealt = testKey(1024, parties, threshold);
          const encodedMessage = encoded(dealt.group, text);
          const all = allShares(dealt, encodedMessage);
          const pick = (): SignatureShare[] =>
            all
              .map((share) => ({ share, rank: ranks.next().value ?? 0 }))
              .toSorted((one, other) => one.rank - other.rank)
              .slice(0, threshold)
              .map(({ share }) => share);
          const first = combine(dealt.group, encodedMessage, pick());
          expect(toHex(combine(dealt.group, encodedMessage, pick()))).to.equal(toHex(first));
          expect(verifySignature(dealt.group, encodedMessage, first)).to.equal(true);
        },
      ),
      { numRuns },
    );
  });

  it("makes no signature from k-1 valid shares, alone or with a guessed or copied share", async () => {
    const guess = fc.oneof(
      fc.bigInt({ min: 2n, max: modulus / 2n }),
      fc.constantFrom(...shares.map(({ value }) => value)),
    );
    await fc.assert(
      fc.property(guess, (value) => {
        fc.pre(value !== shares[2]?.value);
        const quorum = [...shares.slice(0, 2), { index: 3, value }];
        expectCode(() => combine(group, message, quorum), "ERR_COMBINE_FAILED");
      }),
      { numRuns },
    );
    expect(findQuorum(group, message, shares.slice(0, 2))).to.equal(undefined);
  });

  it("accepts exactly k shares of distinct parties of the group", () => {
    const [one, two, three, four] = shares as [
      SignatureShare,
      SignatureShare,
      SignatureShare,
      SignatureShare,
    ];
    const wrong = [[], [one], [one, two], [one, two, three, four], [one, two, two]];
    for (const list of wrong) expect(() => combine(group, message, list)).to.throw(RangeError);
    for (const index of [0, 6, 1.5, NaN]) {
      const list = [one, two, { index, value: three.value }];
      expect(() => combine(group, message, list)).to.throw(RangeError);
    }
  });

  it("gives the same results for a batch as for each message, even if one fails", async () => {
    await fc.assert(
      fc.property(fc.array(fc.tuple(fc.string(), fc.boolean()), { maxLength: 5 }), (wishes) => {
        const messages = wishes.map(([text]) => encoded(group, text));
        const given = wishes.map(([, isRight], i) => {
          const all = allShares(key, messages[i] ?? message);
          return isRight ? all.slice(0, 3) : replaced(all.slice(0, 3), 1, i % 2 ? key.p : 4n);
        });
        const made = combineAll(group, messages, given);
        for (const [i, [, isRight]] of wishes.entries()) {
          const one = isRight ? combine(group, messages[i] ?? message, given[i] ?? []) : undefined;
          expect(made[i]).to.deep.equal(one);
        }
        expect(made).to.have.length(wishes.length);
      }),
      { numRuns },
    );
  });

  it("fails on a share that has no inverse", () => {
    for (const index of [1, 2, 3]) {
      const list = replaced(shares.slice(0, 3), index, key.p);
      expectCode(() => combine(group, message, list), "ERR_COMBINE_FAILED");
    }
  });

  it("verifies only the correct signature", () => {
    expect(verifySignature(group, message, signature)).to.equal(true);
    const other = encoded(group, "other");
    const more = numberToBytes(modulus + 5n, length);
    expect(verifySignature(group, other, signature)).to.equal(false);
    for (const bytes of [new Uint8Array(), signature.subarray(1), more, message, other]) {
      expect(verifySignature(group, message, bytes)).to.equal(false);
    }
    expect(verifySignature(group, message, Uint8Array.from([0, ...signature]))).to.equal(false);
    expect(verifySignature(group, Uint8Array.from([0, ...message]), signature)).to.equal(false);
    for (let position = 0; position < length; position++) {
      const changed = mutated(signature, position, 0x80);
      expect(verifySignature(group, message, changed)).to.equal(false);
    }
  });
});

describe("errors from the threshold RSA code", () => {
  it("contain neither secrets nor the messages to be signed", async () => {
    const secrets = { message, share: numberToBytes(key.shares[0]!.secret, message.length) };
    for (const call of [
      () => parseSignatureShare(group, 1, message.subarray(1)),
      () => combine(group, message, replaced(shares.slice(0, 3), 1, 2n)),
      () => signersOf(key)[0]?.sign(message.subarray(1)),
    ]) {
      expect(call)
        .to.throw(HsmError)
        .with.property("message")
        .that.does.not.match(/[0-9a-f]{16}/u);
      const error = await rejection(Promise.resolve().then<unknown>(call), HsmError);
      expect(leaksIn(printed(error), secrets)).to.deep.equal([]);
      const leaking = Object.assign(error, { cause: secrets });
      expect(leaksIn(printed(leaking), secrets)).to.deep.equal(["message", "share"]);
    }
  });
});
