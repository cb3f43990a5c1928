/** @module Joint dealings of P-256 keys. As in signing, OpenSSL multiplies points by secrets, and scalars are `bigint`. */
import { HsmError } from "../../errors.js";
import type { EllipticGroup, SecretArithmetic } from "../elliptic/group.js";
import { EllipticJoint } from "../elliptic/joint.js";
import type { JointScheme } from "../joint.js";
import { bytesToNumber, concatBytes, numberToBytes } from "../math/bytes.js";
import { isP256Threshold, magic, maxP256Parties } from "./group.js";
import { ledSubsetKeys } from "./leaders.js";
import { curveOrder, multiplesOfBase, numberLength, parsePoint, sumsOf, termOf } from "./points.js";
import { prss } from "./prss.js";

const secrets: SecretArithmetic = {
  isReduced: (scalar) => scalar.length === numberLength && bytesToNumber(scalar) < curveOrder,
  reduce: (bytes) => encode(bytesToNumber(bytes) % curveOrder),
  multiplyAdd: (a, b, c) =>
    encode((bytesToNumber(a) * bytesToNumber(b) + bytesToNumber(c)) % curveOrder),
  multiplyBase: (scalar) => concatBytes(multiplesOfBase([bytesToNumber(scalar)])),
};

export const p256Group: EllipticGroup = {
  name: "p256",
  order: curveOrder,
  base: secrets.multiplyBase(encode(1n)),
  isPoint: (bytes) => parsePoint(bytes) !== undefined,
  sum(multiples) {
    const terms = multiples.flatMap(([factor, bytes]) => {
      if (bytes === undefined) return [];
      const point = parsePoint(bytes);
      if (point === undefined) throw new HsmError("ERR_INVALID_MESSAGE", "invalid point");
      return [termOf(factor, point)];
    });
    const [total] = sumsOf([terms]);
    return total && concatBytes([encode(total.x), encode(total.y)]);
  },
  scalarOf: encode,
  numberOf: bytesToNumber,
  secrets: () => Promise.resolve(secrets),
};

export const prssJoint: JointScheme = new EllipticJoint({
  scheme: prss,
  group: p256Group,
  magic,
  subsetKeys: ledSubsetKeys,
  fault: ({ threshold, parties }) =>
    isP256Threshold(threshold, parties)
      ? undefined
      : `P-256 keys need an odd threshold of at least 3 and at most ${maxP256Parties} nodes, not ${threshold} of ${parties}`,
});

function encode(number: bigint): Uint8Array {
  return numberToBytes(number, numberLength);
}
