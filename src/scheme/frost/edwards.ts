/**
 * @module Variable-time Ed25519 (RFC 8032) arithmetic with `bigint`, for rare checks and for machines without
 * libsodium. A node's secrets go through the addon (`native.ts`).
 */
import { bytesToNumber, modulo, numberToBytes } from "../math/bytes.js";
import { inverse } from "../math/inverse.js";

/** The field's prime. */
const p = 2n ** 255n - 19n;
/** L: the order of the group that the base point generates. */
export const groupOrder: bigint = 2n ** 252n + 27742317777372353535851937790883648493n;
const d = 0x52036cee2b6ffe738cc740797779e89800700a4d4141d8ab75eb4dca135978a3n;
const rootOfMinusOne = 0x2b8324804fc1df0b2b4d00993dfbd7a72f431806ad2fe478c4ee1b274a0ea0b0n;

/** Bytes of a point, and of a scalar: both little-endian. */
export const elementLength = 32;
/** B, whose y is 4/5. */
export const basePoint: Uint8Array = new Uint8Array(elementLength).fill(0x66);
basePoint[0] = 0x58;

/** Point operations. Points and scalars are 32 bytes, little-endian. */
export interface Points {
  /** k·P. Undefined if k is 0 or P does not have order L. */
  multiply(scalar: Uint8Array, point: Uint8Array): Uint8Array | undefined;
  /** @throws RangeError if an argument is not a point */
  add(one: Uint8Array, other: Uint8Array): Uint8Array;
  /** Whether the bytes are a point that generates the group of order L. */
  isGenerator(point: Uint8Array): boolean;
}

/** The operations without libsodium. They take milliseconds, and are variable-time. */
export const publicPoints: Points = {
  multiply(bytes, of) {
    const point = bytes.length === elementLength ? decode(of) : undefined;
    const scalar = BigInt.asUintN(255, bytesToNumber(bytes.toReversed())) % groupOrder;
    if (point === undefined || scalar === 0n || !isGenerator(of)) return undefined;
    return encode(sum([{ point, scalar }]));
  },
  add(one, other) {
    const [first, second] = [decode(one), decode(other)];
    if (first === undefined || second === undefined) throw new RangeError("invalid point");
    return encode(add(first, second));
  },
  isGenerator,
};

/** Extended coordinates: x = X/Z, y = Y/Z, xy = T/Z. */
interface Point {
  readonly x: bigint;
  readonly y: bigint;
  readonly z: bigint;
  readonly t: bigint;
}

const neutral: Point = { x: 0n, y: 1n, z: 1n, t: 0n };

/** One summand: scalar·point, with the point encoded. */
export type Term = readonly [scalar: bigint, point: Uint8Array];

/**
 * Whether the terms sum to the identity. The check is cofactorless, so it detects small-order components.
 * False if a point does not decode. Takes milliseconds.
 */
export function sumsToIdentity(terms: readonly Term[]): boolean {
  const decoded = terms.flatMap(([scalar, bytes]) => {
    const point = decode(bytes);
    if (point === undefined) return [];
    return [scalar < 0n ? { point: negated(point), scalar: -scalar } : { point, scalar }];
  });
  if (decoded.length < terms.length) return false;
  const { x, y, z } = sum(decoded);
  return x === 0n && y === z;
}

/** Whether the bytes are a point that generates the group of order L. */
export function isGenerator(bytes: Uint8Array): boolean {
  const point = decode(bytes);
  if (point === undefined || (point.x === 0n && point.y === 1n)) return false;
  const { x, y, z } = sum([{ point, scalar: groupOrder }]);
  return x === 0n && y === z;
}

function sum(terms: readonly { readonly point: Point; readonly scalar: bigint }[]): Point {
  let total = neutral;
  const digits = terms.map(({ scalar }) => scalar.toString(2));
  for (let place = Math.max(0, ...digits.map(({ length }) => length)); place > 0; place--) {
    total = add(total, total);
    for (const [i, { point }] of terms.entries()) {
      if (digits[i]?.at(-place) === "1") total = add(total, point);
    }
  }
  return total;
}

function negated({ x, y, z, t }: Point): Point {
  return { x: modulo(-x, p), y, z, t: modulo(-t, p) };
}

/** Complete: the same formula for all pairs of points (Hisil et al., ASIACRYPT 2008, for a = -1). */
function add(one: Point, other: Point): Point {
  const a = ((one.y - one.x) * (other.y - other.x)) % p;
  const b = ((one.y + one.x) * (other.y + other.x)) % p;
  const c = (2n * d * ((one.t * other.t) % p)) % p;
  const e = (2n * one.z * other.z) % p;
  return {
    x: modulo((b - a) * (e - c), p),
    y: modulo((e + c) * (b + a), p),
    z: modulo((e - c) * (e + c), p),
    t: modulo((b - a) * (b + a), p),
  };
}

/** RFC 8032, section 5.1.3. Undefined for an invalid or non-canonical encoding. */
function decode(bytes: Uint8Array): Point | undefined {
  if (bytes.length !== elementLength) return undefined;
  const number = bytesToNumber(bytes.toReversed());
  const [y, isOdd] = [BigInt.asUintN(255, number), number >> 255n];
  if (y >= p) return undefined;
  const [u, v] = [modulo(y * y - 1n, p), (d * y * y + 1n) % p];
  // The candidate for the root of u/v, without an inversion.
  let x = (u * v ** 3n * power(u * v ** 7n, (p - 5n) / 8n)) % p;
  const square = (v * x * x) % p;
  if (square !== u) {
    if ((square + u) % p !== 0n) return undefined;
    x = (x * rootOfMinusOne) % p;
  }
  if (x === 0n && isOdd === 1n) return undefined;
  if (x % 2n !== isOdd) x = p - x;
  return { x, y, z: 1n, t: (x * y) % p };
}

/** RFC 8032, section 5.1.2. */
function encode({ x, y, z }: Point): Uint8Array {
  const factor = inverse(z, p) ?? 0n;
  const isOdd = ((x * factor) % p) % 2n;
  return numberToBytes(((y * factor) % p) + (isOdd << 255n), elementLength).toReversed();
}

function power(base: bigint, exponent: bigint): bigint {
  let result = 1n;
  for (const digit of exponent.toString(2)) {
    result = (result * result) % p;
    if (digit === "1") result = (result * (base % p)) % p;
  }
  return result;
}
