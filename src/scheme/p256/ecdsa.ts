/**
 * @module ECDSA over P-256 as everybody verifies it (FIPS 186-5, section 6): from a digest to the number that is signed, and
 * signatures of digests, for which Node.js wants the message.
 */
import { HsmError } from "../../errors.js";
import { bytesToNumber, numberToBytes } from "../math/bytes.js";
import { inverses } from "../math/inverse.js";
import {
  curveOrder,
  multiplesOfBase,
  multipleX,
  numberLength,
  parsePoint,
  type Point,
  sumsOf,
} from "./points.js";

/** Bytes of a signature: r ‖ s. */
export const signatureLength = 64;

/** A signature to verify: of the number that a digest became. */
export interface SignedNumber {
  readonly number: bigint;
  readonly signature: Uint8Array;
}

/** What is signed of a digest: its leftmost 256 bits, or as many as there are, modulo q (RFC 6979, section 2.3.2). */
export function messageOfDigest(digest: Uint8Array): Uint8Array {
  const number = bytesToNumber(digest.subarray(0, numberLength)) % curveOrder;
  return numberToBytes(number, numberLength);
}

/** The number in a message. @throws HsmError `ERR_INVALID_ARGUMENT` for bytes that no digest becomes */
export function numberOfMessage(message: Uint8Array): bigint {
  const number = message.length === numberLength ? bytesToNumber(message) : curveOrder;
  if (number < curveOrder) return number;
  throw new HsmError("ERR_INVALID_ARGUMENT", "expected a number below the order of P-256");
}

/**
 * Which signatures are the key's: r is to be the x of (h·G + r·X)/s. That is r/s times the point X + (h/r)·G, and of such
 * a multiple the x is all that is needed.
 */
export function verifyNumbers(publicKey: Point, signed: readonly SignedNumber[]): boolean[] {
  const halves = signed.map(({ signature }) =>
    signature.length === signatureLength
      ? [numberOfHalf(signature, 0), numberOfHalf(signature, 1)]
      : [0n, 0n],
  );
  const inverted = inverses(halves.flat(), curveOrder);
  const shifts = signed.map(({ number }, i) => (number * (inverted[2 * i] ?? 0n)) % curveOrder);
  const shifted = sumsOf(
    multiplesOrNothing(shifts).map((multiple) => [
      { factor: 1, point: publicKey },
      ...(multiple === undefined ? [] : [{ factor: 1, point: multiple }]),
    ]),
  );
  return halves.map(([r = 0n], i) => {
    const [point, inverse] = [shifted[i], inverted[2 * i + 1]];
    if (r === 0n || point === undefined || inverse === undefined) return false;
    return multipleX((r * inverse) % curveOrder, point) % curveOrder === r;
  });
}

/** Whether a signature is of this digest by the key with this point, uncompressed. @throws HsmError `ERR_INVALID_ARGUMENT` */
export function verifyDigest(
  point: Uint8Array,
  digest: Uint8Array,
  signature: Uint8Array,
): boolean {
  const publicKey = point[0] === 4 ? parsePoint(point.subarray(1)) : undefined;
  if (publicKey === undefined) {
    throw new HsmError("ERR_INVALID_ARGUMENT", "expected a point of the curve");
  }
  const number = numberOfMessage(messageOfDigest(digest));
  return verifyNumbers(publicKey, [{ number, signature }])[0] === true;
}

/** 0, which no half is, for what is out of range. */
function numberOfHalf(signature: Uint8Array, half: 0 | 1): bigint {
  const number = bytesToNumber(signature.subarray(half * numberLength, (half + 1) * numberLength));
  return number < curveOrder ? number : 0n;
}

function multiplesOrNothing(factors: readonly bigint[]): (Point | undefined)[] {
  const multiples = multiplesOfBase(factors.map((factor) => (factor === 0n ? 1n : factor)));
  return multiples.map((bytes, i) => (factors[i] === 0n ? undefined : parsePoint(bytes)));
}
