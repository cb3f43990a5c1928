/** @module The sums of public points, with and without the addon, against @noble/curves. */
import { p256, p384 } from "@noble/curves/nist.js";
import { expect } from "chai";
import { ecdsaCurves } from "../../../src/scheme/ecdsa/curves.js";
import { ellipticGroupOf } from "../../../src/scheme/ecdsa/joint.js";
import { arithmeticOf, nativeEcdsa } from "../../../src/scheme/ecdsa/native.js";
import { portableArithmetic } from "../../../src/scheme/ecdsa/portable.js";
import { bytesToNumber, modulo, numberToBytes } from "../../../src/scheme/math/bytes.js";
import { expectCode, mutated } from "../../scheme/support.js";
import { Chance } from "../../support/random.js";

const chance = new Chance("point sums");

for (const curve of ecdsaCurves) {
  describe(`a sum of ${curve.name} points`, () => {
    const { order, numberLength, fieldPrime } = curve;
    const { BASE } = (numberLength === 32 ? p256 : p384).Point;
    const both = () => [arithmeticOf(curve), portableArithmetic(curve)];
    const random = (): bigint => bytesToNumber(chance.bytes(numberLength)) % order;
    const pointOf = (logarithm: bigint): Uint8Array | undefined =>
      modulo(logarithm, order) === 0n
        ? undefined
        : BASE.multiply(modulo(logarithm, order)).toBytes(false).slice(1);

    /** Each term is a factor, and the discrete logarithm of its point. */
    function expectSum(...terms: (readonly [bigint, bigint])[]): void {
      const expected = pointOf(
        terms.reduce((sum, [factor, logarithm]) => sum + factor * logarithm, 0n),
      );
      for (const arithmetic of both()) {
        const sum = arithmetic.sum(
          terms.map(([factor, logarithm]) => [factor, pointOf(logarithm)!]),
        );
        expect(sum && Uint8Array.from(sum), terms.join(" ")).to.deep.equal(expected);
      }
    }

    it("comes from the addon", () => expect(arithmeticOf(curve)).to.equal(nativeEcdsa(curve)));

    it("is right for factors at the limits of each method", () => {
      for (const limit of [0n, 1n << 16n, 1n << 31n, order, 2n * order])
        for (const factor of [limit - 1n, limit, limit + 1n, -limit - 1n])
          expectSum([factor, random()], [1n, 7n]);
    });

    it("is right for no term, equal and opposite points, and a partial sum of infinity", () => {
      const [k, a] = [random(), random()];
      expectSum();
      expectSum([0n, a]);
      expectSum([k, a], [k, a]);
      expectSum([k, a], [k, -a]);
      expectSum([k, a], [-1n, k * a], [3n, a]);
    });

    it("is right for many random terms", () =>
      expectSum(...Array.from({ length: 12 }, () => [random(), random()] as const)));

    it("is refused for an invalid point, even with the factor 0", () => {
      const good = pointOf(random())!;
      const unreduced = Uint8Array.of(
        ...numberToBytes(fieldPrime, numberLength),
        ...good.subarray(numberLength),
      );
      const misaligned = [good.subarray(0, -1), Uint8Array.of(good.at(-1)!, ...good)];
      for (const points of [
        [mutated(good, 3, 1)],
        [good.map(() => 0)],
        [good.map(() => 255)],
        [unreduced],
        misaligned,
      ]) {
        const terms = [good, ...points].map((point) => [0n, point] as const);
        for (const arithmetic of both()) expect(() => arithmetic.sum(terms)).to.throw(RangeError);
        expectCode(() => ellipticGroupOf(curve).sum(terms), "ERR_INVALID_MESSAGE");
      }
    });
  });
}
