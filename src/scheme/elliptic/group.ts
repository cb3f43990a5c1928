/** @module What joint dealings need of an elliptic curve. Points and scalars are in the curve's own encoding. */
import { withSecret, type Secret } from "../../base/native/secrets.js";
import type { RandomSource } from "../types.js";
import { modulo } from "../math/bytes.js";
import { inverse } from "../math/inverse.js";
import { interpolation } from "../math/polynomial.js";

/** factor·point. An undefined point is the neutral element. */
type Multiple = readonly [factor: bigint, point: Uint8Array | undefined];

/** Variable-time arithmetic on public values. */
export interface EllipticGroup {
  readonly name: string;
  readonly order: bigint;
  readonly scalarLength: number;
  readonly base: Uint8Array;
  /** Whether the bytes are a canonical point of the prime-order subgroup, other than the neutral element. */
  isPoint(bytes: Uint8Array): boolean;
  /** Undefined for the neutral element. The points must have passed `isPoint`. */
  sum(terms: readonly Multiple[]): Uint8Array | undefined;
  scalarOf(number: bigint): Uint8Array;
  /** Does not reduce. */
  numberOf(scalar: Uint8Array): bigint;
  /** The arithmetic on secrets. It takes constant time if the addon works, as it does on every node. */
  secrets(): SecretArithmetic;
}

/** Arithmetic on secret scalars. Every result is a new buffer. */
export interface SecretArithmetic {
  readonly scalarLength: number;
  isReduced(scalar: Uint8Array): boolean;
  /** Twice the bytes of a scalar, modulo the order. */
  reduce(bytes: Uint8Array): Uint8Array;
  /** a·b + c */
  multiplyAdd(a: Uint8Array, b: Uint8Array, c: Uint8Array): Uint8Array;
  /** @throws RangeError if the scalar is 0 or not reduced */
  multiplyBase(scalar: Secret): Uint8Array;
}

export function randomScalar(secrets: SecretArithmetic, random: RandomSource): Uint8Array {
  const bytes = random(2 * secrets.scalarLength);
  const scalar = secrets.reduce(bytes);
  bytes.fill(0);
  return scalar;
}

/** Whether `scalar` is canonical, and the discrete logarithm of `point`. */
export function isLogarithm(
  secrets: SecretArithmetic,
  scalar: Secret,
  point: Uint8Array | undefined,
): boolean {
  if (point === undefined)
    return withSecret(scalar, (one) => secrets.isReduced(one) && isZero(one));
  try {
    return Buffer.compare(secrets.multiplyBase(scalar), point) === 0;
  } catch (error) {
    if (error instanceof RangeError) return false;
    throw error;
  }
}

/** Reads every byte, whatever the values are. */
export function isZero(scalar: Uint8Array): boolean {
  return scalar.reduce((bits, byte) => bits | byte, 0) === 0;
}

/** The Lagrange coefficient at 0, unreduced. */
export function weightAtZero(order: bigint, quorum: readonly number[], party: number): bigint {
  const { denominator, coefficients } = interpolation(quorum, 0);
  const coefficient = coefficients[quorum.indexOf(party)] ?? 0n;
  return coefficient * (inverse(denominator, order) ?? 0n);
}

/** Σ factor·scalar, for public factors and secret scalars. */
export function weightedSum(
  group: EllipticGroup,
  secrets: SecretArithmetic,
  terms: readonly (readonly [bigint, Uint8Array])[],
): Uint8Array {
  return terms.reduce<Uint8Array>((sum, [factor, scalar]) => {
    const next = secrets.multiplyAdd(group.scalarOf(modulo(factor, group.order)), scalar, sum);
    sum.fill(0);
    return next;
  }, new Uint8Array(group.scalarLength));
}
