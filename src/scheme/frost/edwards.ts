/**
 * @module Variable-time Ed25519 (RFC 8032) arithmetic with `bigint`, for machines without
 * libsodium. A node's secrets go through the addon (`native.ts`).
 */
import { modPow } from "bigint-mod-arith";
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
    return encode(multiply(scalar, point));
  },
  add(one, other) {
    const first = decode(one);
    const second = decode(other);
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

/** Whether the bytes are a point that generates the group of order L. */
function isGenerator(bytes: Uint8Array): boolean {
  const point = decode(bytes);
  if (point === undefined || (point.x === 0n && point.y === 1n)) return false;
  const { x, y, z } = multiply(groupOrder, point);
  return x === 0n && y === z;
}

function multiply(scalar: bigint, point: Point): Point {
  let product = neutral;
  for (const digit of scalar.toString(2)) {
    product = add(product, product);
    if (digit === "1") product = add(product, point);
  }
  return product;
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
  const y = BigInt.asUintN(255, number);
  const isOdd = number >> 255n;
  if (y >= p) return undefined;
  const u = modulo(y * y - 1n, p);
  const v = (d * y * y + 1n) % p;
  // The candidate for the root of u/v, without an inversion.
  let x = (u * v ** 3n * modPow(u * v ** 7n, (p - 5n) / 8n, p)) % p;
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
