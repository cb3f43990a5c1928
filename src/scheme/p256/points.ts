/**
 * @module P-256 arithmetic (SP 800-186, section 3.2.1.3): constant-time multiples of the base point through
 * OpenSSL, and variable-time `bigint` sums of public points.
 */
import { createECDH } from "node:crypto";
import { bytesToNumber, concatBytes, modulo, numberToBytes } from "../math/bytes.js";
import { inverses } from "../math/inverse.js";

/** q: the group order. Secrets, digests and signatures are scalars modulo q. */
export const curveOrder = 0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n;
/** Bytes of a number modulo q, and of a coordinate. */
export const numberLength = 32;
/** Bytes of a point: x ‖ y. */
export const pointLength = 64;

/** p */
const fieldPrime = 0xffffffff00000001000000000000000000000000ffffffffffffffffffffffffn;
/** y² = x³ − 3x + b */
const constantB = 0x5ac635d8aa3a93e7b3ebbd55769886bc651d06b0cc53b0f63bce3c3e27d2604bn;

/** A point other than that at infinity. */
export interface Point {
  readonly x: bigint;
  readonly y: bigint;
}

/** x/z², y/z³; z = 0 is the point at infinity. Numbers may be negative. */
interface Jacobian {
  readonly x: bigint;
  readonly y: bigint;
  readonly z: bigint;
}

const openssl = createECDH("prime256v1");
const dummyScalar = numberToBytes(1n, numberLength);
/** The X9.62 prefix of an uncompressed point. */
const uncompressed = Uint8Array.of(4);

/**
 * The base point times each scalar, encoded. The scalars may be secret.
 * @throws Error for a scalar outside 1 … q−1
 */
export function multiplesOfBase(factors: readonly bigint[]): Uint8Array[] {
  try {
    return factors.map((factor) => {
      const bytes = numberToBytes(factor, numberLength);
      openssl.setPrivateKey(bytes);
      bytes.fill(0);
      return Uint8Array.from(openssl.getPublicKey().subarray(uncompressed.length));
    });
  } finally {
    // OpenSSL retains the last scalar.
    openssl.setPrivateKey(dummyScalar);
  }
}

/** The x of a public point times a number in 1 … q−1. */
export function multipleX(factor: bigint, { x, y }: Point): bigint {
  openssl.setPrivateKey(numberToBytes(factor, numberLength));
  const coordinates = [x, y].map((one) => numberToBytes(one, numberLength));
  return bytesToNumber(openssl.computeSecret(concatBytes([uncompressed, ...coordinates])));
}

/** Undefined if the bytes do not encode a point on the curve. */
export function parsePoint(bytes: Uint8Array): Point | undefined {
  if (bytes.length !== pointLength) return undefined;
  const x = bytesToNumber(bytes.subarray(0, numberLength));
  const y = bytesToNumber(bytes.subarray(numberLength));
  if (x >= fieldPrime || y >= fieldPrime) return undefined;
  return isOnCurve({ x, y }) ? { x, y } : undefined;
}

/** Detects nearly every bit flip in a point. */
export function isOnCurve({ x, y }: Point): boolean {
  return (y * y - (x * x - 3n) * x - constantB) % fieldPrime === 0n;
}

/** A public point and its integer factor, which may be negative. |factor| < 2^31. */
export interface Term {
  readonly factor: number;
  readonly point: Point;
}

/**
 * Any public multiple of P as a term. OpenSSL computes long multiples, but returns only x. The x of k·P and of
 * (k+1)·P together determine the y of k·P, by the addition formula.
 */
export function termOf(factor: bigint, point: Point): Term {
  const k = modulo(factor, curveOrder);
  if (k < 2n ** 31n) return { factor: Number(k), point };
  if (curveOrder - k < 2n ** 31n) return { factor: Number(k - curveOrder), point };
  const [x, next] = [multipleX(k, point), multipleX(k + 1n, point)];
  const product = 2n * constantB + (point.x * x - 3n) * (point.x + x) - next * (point.x - x) ** 2n;
  const [inverse = 0n] = inverses([modulo(2n * point.y, fieldPrime)], fieldPrime);
  return { factor: 1, point: { x, y: modulo(product * inverse, fieldPrime) } };
}

/** Each list's sum, undefined for the point at infinity. All together cost one inversion. */
export function sumsOf(lists: readonly (readonly Term[])[]): (Point | undefined)[] {
  const found = lists.map(sumOf);
  const zs = found.map(({ z }) => (z === 0n ? 1n : modulo(z, fieldPrime)));
  const inverted = inverses(zs, fieldPrime);
  return found.map(({ x, y, z }, i) => {
    if (z === 0n) return undefined;
    const inverse = inverted[i] ?? 1n;
    const square = (inverse * inverse) % fieldPrime;
    return {
      x: modulo(x * square, fieldPrime),
      y: modulo(((y * square) % fieldPrime) * inverse, fieldPrime),
    };
  });
}

/** Straus' method: all terms share one doubling per bit. */
function sumOf(terms: readonly Term[]): Jacobian {
  const positive = terms.map(({ factor, point: { x, y } }) =>
    factor < 0 ? { factor: -factor, point: { x, y: -y } } : { factor, point: { x, y } },
  );
  const longest = Math.max(0, ...positive.map(({ factor }) => factor));
  let sum: Jacobian = { x: 1n, y: 1n, z: 0n };
  for (let bit = 31 - Math.clz32(longest); bit >= 0; bit--) {
    sum = double(sum);
    for (const { factor, point } of positive) {
      if (((factor >>> bit) & 1) === 1) sum = add(sum, point);
    }
  }
  return sum;
}

/** No point has y = 0, because the group order is prime. */
function double({ x, y, z }: Jacobian): Jacobian {
  if (z === 0n) return { x, y, z };
  const zz = (z * z) % fieldPrime;
  const yy = (y * y) % fieldPrime;
  const s = (4n * x * yy) % fieldPrime;
  const m = (3n * (x - zz) * (x + zz)) % fieldPrime;
  const x3 = (m * m - 2n * s) % fieldPrime;
  return {
    x: x3,
    y: (m * (s - x3) - 8n * yy * yy) % fieldPrime,
    z: (2n * y * z) % fieldPrime,
  };
}

function add(sum: Jacobian, { x, y }: Point): Jacobian {
  if (sum.z === 0n) return { x, y, z: 1n };
  const zz = (sum.z * sum.z) % fieldPrime;
  const h = (x * zz - sum.x) % fieldPrime;
  const r = (((y * zz) % fieldPrime) * sum.z - sum.y) % fieldPrime;
  if (h === 0n) return r === 0n ? double(sum) : { x: 1n, y: 1n, z: 0n };
  const hh = (h * h) % fieldPrime;
  const hhh = (h * hh) % fieldPrime;
  const v = (sum.x * hh) % fieldPrime;
  const x3 = (r * r - hhh - 2n * v) % fieldPrime;
  return {
    x: x3,
    y: (r * (v - x3) - sum.y * hhh) % fieldPrime,
    z: (sum.z * h) % fieldPrime,
  };
}
