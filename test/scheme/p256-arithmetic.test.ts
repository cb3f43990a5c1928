/** @module What threshold ECDSA is computed with, against OpenSSL and published vectors. */
import { createHash, generateKeyPairSync, randomBytes, sign } from "node:crypto";
import { expect } from "chai";
import { bytesToNumber, modulo, numberToBytes, randomBelow } from "../../src/scheme/math/bytes.js";
import { verifyMessage } from "../../src/scheme/ecdsa/verify.js";
import {
  multiplesOfBase,
  parsePoint,
  type Point,
  pointBytes,
  sumsOf,
} from "../../src/scheme/ecdsa/points.js";
import { randomShares } from "./native/ecdsa-reference.js";
import { interpolation } from "../../src/scheme/math/polynomial.js";
import { excludedSets } from "../../src/scheme/ecdsa/group.js";
import { Chance } from "../support/random.js";
import { expectCode } from "./support.js";
import { messageOfDigest, p256, requireMessage } from "../../src/scheme/ecdsa/curves.js";

const chance = new Chance("p256 arithmetic");
const random = (length: number): Uint8Array => chance.bytes(length);

function multiple(factor: bigint): Point {
  const [bytes = new Uint8Array()] = multiplesOfBase(p256, [factor]);
  const point = parsePoint(p256, bytes);
  if (point === undefined) throw new Error("no point");
  return point;
}

const verifyNumbers = (key: Point, all: readonly { number: bigint; signature: Uint8Array }[]) =>
  all.map(({ number, signature }) =>
    verifyMessage(p256, pointBytes(p256, key), numberToBytes(number, 32), signature),
  );

describe("points of P-256", () => {
  it("addition agrees with OpenSSL's scalar multiplication", () => {
    const lists = Array.from({ length: 20 }, () =>
      Array.from({ length: 1 + chance.below(4) }, () => ({
        factor: chance.below(2 ** 20) - 2 ** 19,
        number: randomBelow(p256.order, random),
      })),
    );
    const sums = sumsOf(
      p256,
      lists.map((list) => list.map(({ factor, number }) => ({ factor, point: multiple(number) }))),
    );
    for (const [i, list] of lists.entries()) {
      const total = list.reduce((sum, { factor, number }) => sum + BigInt(factor) * number, 0n);
      expect(sums[i]).to.deep.equal(multiple(modulo(total, p256.order)));
    }
  });

  it("addition handles the point at infinity, and doubling", () => {
    const point = multiple(5n);
    const [none, nothing, six, nine] = sumsOf(p256, [
      [
        { factor: 3, point },
        { factor: -3, point },
      ],
      [],
      [
        { factor: 1, point },
        { factor: 1, point },
      ],
      [
        { factor: 2, point },
        { factor: -1, point: multiple(1n) },
      ],
    ]);
    expect([none, nothing]).to.deep.equal([undefined, undefined]);
    expect(six).to.deep.equal(multiple(10n));
    expect(nine).to.deep.equal(multiple(9n));
  });

  it("parsing rejects a point that is not on the curve", () => {
    const [bytes = new Uint8Array()] = multiplesOfBase(p256, [7n]);
    expect(parsePoint(p256, bytes)).to.deep.equal(multiple(7n));
    expect(parsePoint(p256, bytes.subarray(1))).to.equal(undefined);
    for (let bit = 0; bit < 512; bit += 13) {
      const wrong = Uint8Array.from(bytes);
      wrong[bit >> 3] = (wrong[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      expect(parsePoint(p256, wrong)).to.equal(undefined);
    }
    expect(parsePoint(p256, new Uint8Array(64).fill(0xff))).to.equal(undefined);
    expect(() => multiplesOfBase(p256, [0n])).to.throw();
    expect(() => multiplesOfBase(p256, [p256.order])).to.throw();
  });
});

describe("ECDSA on digests", () => {
  // RFC 6979, A.2.5: the key, and signatures of "sample".
  const key = {
    x: 0x60fed4ba255a9d31c961eb74c6356d68c049b8923b61fa6ce669622e60f29fb6n,
    y: 0x7903fe1008b8bc99a41ae9e95628bc64f2f1b20c2d7e9f5177a3c294d4462299n,
  };
  const vectors = {
    sha1: "61340c88c3aaebeb4f6d667f672ca9759a6ccaa9fa8811313039ee4a35471d326d7f147dac089441bb2e2fe8f7a3fa264b9c475098fdcf6e00d7c996e1b8b7eb",
    sha256:
      "efd48b2aacb6a8fd1140dd9cd45e81d69d2c877b56aaf991c34d0ea84eaf3716f7cb1c942d657c41d436c7a1b6e29f65f3e900dbb9aff4064dc4ab2f843acda8",
    sha384:
      "0eafea039b20e9b42309fb1d89e213057cbf973dc0cfc8f129edddc800ef77194861f0491e6998b9455193e34e7b0d284ddd7149a74b95b9261f13abde940954",
    sha512:
      "8496a60b5e9b47c825488827e0495b0e3fa109ec4568fd3f8d1097678eb97f002362ab1adbe2b8adf9cb9edab740ea6049c028114f2460f96554f61fae3302fe",
  };
  const signedBy = (hash: string, signature: string) => ({
    number: bytesToNumber(messageOfDigest(p256, createHash(hash).update("sample").digest())),
    signature: Buffer.from(signature, "hex"),
  });

  it("verifies RFC 6979's signatures, and truncates long digests", () => {
    const all = Object.entries(vectors).map(([hash, signature]) => signedBy(hash, signature));
    expect(verifyNumbers(key, all)).to.deep.equal([true, true, true, true]);
  });

  it("rejects invalid signatures", () => {
    const { number, signature } = signedBy("sha256", vectors.sha256);
    const half = (from: number): bigint => bytesToNumber(signature.subarray(from, from + 32));
    const bytes = (r: bigint, s: bigint): Uint8Array =>
      Buffer.concat([numberToBytes(r, 32), numberToBytes(s, 32)]);
    const [r, s] = [half(0), half(32)];
    const wrong = [
      { number: number + 1n, signature },
      // Good for the same x and the other sign: of −h.
      { number: p256.order - number, signature },
      { number: p256.order - number, signature: bytes(r, p256.order - s) },
      { number, signature: bytes(r, s + 1n) },
      { number, signature: bytes(r + 1n, s) },
      { number, signature: bytes(0n, s) },
      { number, signature: bytes(r, 0n) },
      { number, signature: signature.subarray(1) },
      { number, signature: new Uint8Array(64).fill(0xff) },
    ];
    expect(verifyNumbers(key, wrong)).to.deep.equal(wrong.map(() => false));
    // As everywhere, (r, −s) is as good as (r, s).
    expect(verifyNumbers(key, [{ number, signature: bytes(r, p256.order - s) }])).to.deep.equal([
      true,
    ]);
  });

  it("agrees with OpenSSL on its own signatures", () => {
    const { privateKey, publicKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    const { x = "", y = "" } = publicKey.export({ format: "jwk" });
    const [pointX, pointY] = [x, y].map((text) => bytesToNumber(Buffer.from(text, "base64url")));
    const signed = Array.from({ length: 10 }, () => {
      const data = randomBytes(40);
      return {
        number: bytesToNumber(messageOfDigest(p256, createHash("sha256").update(data).digest())),
        signature: sign("sha256", data, { key: privateKey, dsaEncoding: "ieee-p1363" }),
      };
    });
    const point = { x: pointX ?? 0n, y: pointY ?? 0n };
    expect(verifyNumbers(point, signed)).to.deep.equal(signed.map(() => true));
  });

  it("reduces a digest modulo the group order, and refuses a message that is not reduced or is too short", () => {
    expect(messageOfDigest(p256, new Uint8Array(32).fill(0xff))).to.deep.equal(
      numberToBytes(2n ** 256n - 1n - p256.order, 32),
    );
    for (const message of [numberToBytes(p256.order, 32), new Uint8Array(31)]) {
      expectCode(() => requireMessage(p256, message), "ERR_INVALID_ARGUMENT");
    }
  });
});

describe("pseudorandom secret sharing for ECDSA", () => {
  const at = (
    values: ReadonlyMap<number, bigint>,
    parties: readonly number[],
    x: number,
  ): bigint => {
    const { denominator, coefficients } = interpolation(parties, x);
    const sum = parties.reduce(
      (total, party, i) => total + (values.get(party) ?? 0n) * (coefficients[i] ?? 0n),
      0n,
    );
    // Compared after multiplying, so that nothing has to be divided.
    return modulo(sum * inverseOf(denominator), p256.order);
  };
  const inverseOf = (value: bigint): bigint => {
    let [result, base, exponent] = [1n, value, p256.order - 2n];
    for (; exponent > 0n; exponent >>= 1n) {
      if ((exponent & 1n) === 1n) result = (result * base) % p256.order;
      base = (base * base) % p256.order;
    }
    return result;
  };

  for (const [degree, parties] of [
    [1, 3],
    [1, 5],
    [2, 7],
    [4, 9],
  ] as const) {
    it(`gives the parties values on one polynomial, if each shared secret is withheld from ${degree} of ${parties} parties`, () => {
      const keys = excludedSets(degree, parties).map((excluded) => ({
        excluded,
        key: randomBytes(32),
      }));
      const context = randomBytes(32);
      const names = [1, 2, 3].map((byte) => new Uint8Array(15).fill(byte));
      const all = Array.from({ length: parties }, (_, i) => i + 1);
      const shares = all.map((party) => {
        const own = keys.filter(({ excluded }) => !excluded.includes(party));
        return randomShares(p256, own, party, context, names);
      });
      for (const input of [0, 1, 2]) {
        const of = (pick: (one: ReturnType<typeof randomShares>[number]) => bigint) =>
          new Map(
            all.map((party) => {
              const one = shares[party - 1]?.[input];
              if (one === undefined) throw new Error("no share");
              return [party, pick(one)] as const;
            }),
          );
        for (const values of [of((one) => one.nonce), of((one) => one.factor)]) {
          const [first, last] = [all.slice(0, degree + 1), all.slice(-degree - 1)];
          expect(at(values, first, 0)).to.equal(at(values, last, 0));
          expect(at(values, first, 0)).to.not.equal(0n);
          // One party less does not have it determined.
          expect(at(values, all.slice(0, degree), 0)).to.not.equal(at(values, first, 0));
        }
        for (const values of [of((one) => one.masks[0]), of((one) => one.masks[1])]) {
          expect(at(values, all.slice(0, 2 * degree + 1), 0)).to.equal(0n);
          expect(at(values, all.slice(-2 * degree - 1), 0)).to.equal(0n);
          expect(at(values, all.slice(0, 2 * degree), 0)).to.not.equal(0n);
        }
      }
      // A name has its numbers, wherever it stands.
      const [first, , third] = randomShares(p256, keys, 1, context, names);
      expect(randomShares(p256, keys, 1, context, names.toReversed())).to.deep.include.members([
        first,
        third,
      ]);
      expect(first?.nonce).to.not.equal(third?.nonce);
      const [other] = randomShares(p256, keys, 1, randomBytes(32), names);
      expect(other?.nonce).to.not.equal(first?.nonce);
    });
  }
});
