/** @module What joint dealings need of an elliptic curve. Points and scalars are in the curve's own encoding. */
import type { RandomSource } from "../types.js";

export const scalarLength = 32;

/** factor·point. An undefined point is the neutral element. */
export type Multiple = readonly [factor: bigint, point: Uint8Array | undefined];

/** Variable-time arithmetic on public values. */
export interface EllipticGroup {
  readonly name: string;
  readonly order: bigint;
  readonly base: Uint8Array;
  /** Whether the bytes are a canonical point of the prime-order subgroup, other than the neutral element. */
  isPoint(bytes: Uint8Array): boolean;
  /** Undefined for the neutral element. The points must have passed `isPoint`. */
  sum(terms: readonly Multiple[]): Uint8Array | undefined;
  scalarOf(number: bigint): Uint8Array;
  /** Does not reduce. */
  numberOf(scalar: Uint8Array): bigint;
  secrets(): Promise<SecretArithmetic>;
}

/** Arithmetic on secret scalars. Every result is a new buffer. */
export interface SecretArithmetic {
  isReduced(scalar: Uint8Array): boolean;
  /** 64 bytes modulo the order. */
  reduce(bytes: Uint8Array): Uint8Array;
  /** a·b + c */
  multiplyAdd(a: Uint8Array, b: Uint8Array, c: Uint8Array): Uint8Array;
  /** The scalar must be reduced, and not 0. */
  multiplyBase(scalar: Uint8Array): Uint8Array;
}

export function randomScalar(secrets: SecretArithmetic, random: RandomSource): Uint8Array {
  const bytes = random(2 * scalarLength);
  const scalar = secrets.reduce(bytes);
  bytes.fill(0);
  return scalar;
}

/** Whether `scalar` is canonical, and the discrete logarithm of `point`. */
export function isLogarithm(
  secrets: SecretArithmetic,
  scalar: Uint8Array,
  point: Uint8Array | undefined,
): boolean {
  if (!secrets.isReduced(scalar)) return false;
  if (scalar.reduce((bits, byte) => bits | byte, 0) === 0) return point === undefined;
  return point !== undefined && Buffer.compare(secrets.multiplyBase(scalar), point) === 0;
}
