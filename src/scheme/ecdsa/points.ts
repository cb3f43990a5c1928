/**
 * @module Points with `bigint` coordinates, in variable time. OpenSSL computes the long multiples. Dealers, the checks of
 * public records and `portable.ts` use this.
 */
import { createECDH, type ECDH } from "node:crypto";
import { bytesToNumber, concatBytes, modulo, numberToBytes } from "../math/bytes.js";
import { inverses } from "../math/inverse.js";
import type { EcdsaCurve } from "./curves.js";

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

const contexts = new Map<EcdsaCurve, ECDH>();
/** The X9.62 prefix of an uncompressed point. */
const uncompressed = Uint8Array.of(4);

function opensslOf(curve: EcdsaCurve): ECDH {
  const context = contexts.get(curve) ?? createECDH(curve.openssl);
  contexts.set(curve, context);
  return context;
}

/**
 * The base point times each scalar, encoded.
 * @throws RangeError for a scalar outside 1 … q−1
 */
export function multiplesOfBase(curve: EcdsaCurve, factors: readonly bigint[]): Uint8Array[] {
  const openssl = opensslOf(curve);
  try {
    return factors.map((factor) => {
      const bytes = numberToBytes(factor, curve.numberLength);
      openssl.setPrivateKey(bytes);
      bytes.fill(0);
      return Uint8Array.from(openssl.getPublicKey().subarray(uncompressed.length));
    });
  } finally {
    // OpenSSL retains the last scalar.
    openssl.setPrivateKey(numberToBytes(1n, curve.numberLength));
  }
}

/** The x of a public point times a number in 1 … q−1. */
export function multipleX(curve: EcdsaCurve, factor: bigint, point: Point): bigint {
  const openssl = opensslOf(curve);
  openssl.setPrivateKey(numberToBytes(factor, curve.numberLength));
  return bytesToNumber(
    openssl.computeSecret(concatBytes([uncompressed, pointBytes(curve, point)])),
  );
}

export function pointBytes({ numberLength }: EcdsaCurve, { x, y }: Point): Uint8Array {
  return concatBytes([x, y].map((one) => numberToBytes(one, numberLength)));
}

/** Undefined if the bytes do not encode a point on the curve. */
export function parsePoint(curve: EcdsaCurve, bytes: Uint8Array): Point | undefined {
  const { numberLength, pointLength, fieldPrime, constantB } = curve;
  if (bytes.length !== pointLength) return undefined;
  const x = bytesToNumber(bytes.subarray(0, numberLength));
  const y = bytesToNumber(bytes.subarray(numberLength));
  if (x >= fieldPrime || y >= fieldPrime) return undefined;
  return (y * y - (x * x - 3n) * x - constantB) % fieldPrime === 0n ? { x, y } : undefined;
}

/** A public point and its integer factor, which may be negative. |factor| < 2^31. */
interface WeightedPoint {
  readonly factor: number;
  readonly point: Point;
}

/**
 * Any public multiple of P as a term. OpenSSL computes long multiples, but returns only x. The x of k·P and of
 * (k+1)·P together determine the y of k·P, by the addition formula.
 */
export function termOf(curve: EcdsaCurve, factor: bigint, point: Point): WeightedPoint {
  const { order, fieldPrime, constantB } = curve;
  const k = modulo(factor, order);
  if (k < 2n ** 31n) return { factor: Number(k), point };
  if (order - k < 2n ** 31n) return { factor: Number(k - order), point };
  const x = multipleX(curve, k, point);
  const next = multipleX(curve, k + 1n, point);
  const product = 2n * constantB + (point.x * x - 3n) * (point.x + x) - next * (point.x - x) ** 2n;
  const [inverse = 0n] = inverses([modulo(2n * point.y, fieldPrime)], fieldPrime);
  return { factor: 1, point: { x, y: modulo(product * inverse, fieldPrime) } };
}

/** Each list's sum, undefined for the point at infinity. All together cost one inversion. */
export function sumsOf(
  curve: EcdsaCurve,
  lists: readonly (readonly WeightedPoint[])[],
): (Point | undefined)[] {
  const { fieldPrime } = curve;
  const found = lists.map((terms) => sumTerms(fieldPrime, terms));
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
function sumTerms(fieldPrime: bigint, terms: readonly WeightedPoint[]): Jacobian {
  const positive = terms.map(({ factor, point: { x, y } }) =>
    factor < 0 ? { factor: -factor, point: { x, y: -y } } : { factor, point: { x, y } },
  );
  const longest = Math.max(0, ...positive.map(({ factor }) => factor));
  let sum: Jacobian = { x: 1n, y: 1n, z: 0n };
  for (let bit = 31 - Math.clz32(longest); bit >= 0; bit--) {
    sum = double(fieldPrime, sum);
    for (const { factor, point } of positive) {
      if (((factor >>> bit) & 1) === 1) sum = add(fieldPrime, sum, point);
    }
  }
  return sum;
}

/** No point has y = 0, because the group order is prime. */
function double(fieldPrime: bigint, { x, y, z }: Jacobian): Jacobian {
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

function add(fieldPrime: bigint, sum: Jacobian, { x, y }: Point): Jacobian {
  if (sum.z === 0n) return { x, y, z: 1n };
  const zz = (sum.z * sum.z) % fieldPrime;
  const h = (x * zz - sum.x) % fieldPrime;
  const r = (((y * zz) % fieldPrime) * sum.z - sum.y) % fieldPrime;
  if (h === 0n) return r === 0n ? double(fieldPrime, sum) : { x: 1n, y: 1n, z: 0n };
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
