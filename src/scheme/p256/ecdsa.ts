/**
 * @module Standard ECDSA verification over P-256 (FIPS 186-5, section 6) from a digest. Node.js can only
 * verify from the whole message.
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

/** A signature to verify, and its digest as a scalar. */
export interface SignedNumber {
  readonly number: bigint;
  readonly signature: Uint8Array;
}

/**
 * The signed scalar: the digest's leftmost 256 bits, or all if it is shorter, modulo q (RFC 6979, section
 * 2.3.2).
 */
export function messageOfDigest(digest: Uint8Array): Uint8Array {
  const number = bytesToNumber(digest.subarray(0, numberLength)) % curveOrder;
  return numberToBytes(number, numberLength);
}

/**
 * The message as a scalar.
 * @throws HsmError `ERR_INVALID_ARGUMENT` unless it is 32 bytes and below q
 */
export function numberOfMessage(message: Uint8Array): bigint {
  const number = message.length === numberLength ? bytesToNumber(message) : curveOrder;
  if (number < curveOrder) return number;
  throw new HsmError("ERR_INVALID_ARGUMENT", "expected a number below the order of P-256");
}

/**
 * Verifies each signature: r must be the x coordinate of (h·G + r·X)/s. That point is (r/s)·(X + (h/r)·G), so
 * an x-only multiplication suffices.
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
    multiplesOrInfinity(shifts).map((multiple) => [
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

/**
 * Verifies a signature of `digest` under the uncompressed public `point`.
 * @throws HsmError `ERR_INVALID_ARGUMENT`
 */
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

/** r or s. Returns 0, which is never valid, if the value is out of range. */
function numberOfHalf(signature: Uint8Array, half: 0 | 1): bigint {
  const number = bytesToNumber(signature.subarray(half * numberLength, (half + 1) * numberLength));
  return number < curveOrder ? number : 0n;
}

function multiplesOrInfinity(factors: readonly bigint[]): (Point | undefined)[] {
  const multiples = multiplesOfBase(factors.map((factor) => (factor === 0n ? 1n : factor)));
  return multiples.map((bytes, i) => (factors[i] === 0n ? undefined : parsePoint(bytes)));
}
