/**
 * @module Numbers and bytes: I2OSP and OS2IP (RFC 8017 section 4), length-framed hashing, and
 * random numbers below a limit.
 */
import { flattened } from "../../base/util/lists.js";
import { sha256 } from "../../base/util/sha256.js";
import type { RandomSource } from "../types.js";

/** OS2IP: the number in big-endian `bytes`; 0 for none. */
export function bytesToNumber(bytes: Uint8Array): bigint {
  const { buffer, byteOffset, byteLength } = bytes;
  return BigInt(`0x0${Buffer.from(buffer, byteOffset, byteLength).toString("hex")}`);
}

/**
 * I2OSP: `value` as exactly `length` big-endian bytes.
 * @throws RangeError when it is negative or does not fit.
 */
export function numberToBytes(value: bigint, length: number): Uint8Array {
  const hex = value.toString(16).padStart(2 * length, "0");
  if (value < 0n || hex.length !== 2 * length) {
    throw new RangeError(`number does not fit into ${length} bytes`);
  }
  // A buffer of its own: `Buffer.from(hex)` would leave a secret's bytes in Node's shared pool.
  const bytes = new Uint8Array(length);
  Buffer.from(bytes.buffer).write(hex, "hex");
  return bytes;
}

/** The value in 0 … modulus−1. */
export function modulo(value: bigint, modulus: bigint): bigint {
  const rest = value % modulus;
  return rest < 0n ? rest + modulus : rest;
}

/** Concatenates into a buffer outside Node's shared pool. */
export function concatBytes(parts: readonly Uint8Array[]): Uint8Array {
  const joined = new Uint8Array(parts.reduce((length, part) => length + part.length, 0));
  let offset = 0;
  for (const part of parts) {
    joined.set(part, offset);
    offset += part.length;
  }
  return joined;
}

/** Views of consecutive parts of this length. */
export function splitBytes(bytes: Uint8Array, length: number): Uint8Array[] {
  const parts = [];
  for (let at = 0; at < bytes.length; at += length) parts.push(bytes.subarray(at, at + length));
  return parts;
}

/** Bits of a number above 0, without leading zeros. */
export function bitLength(value: bigint): number {
  return value.toString(2).length;
}

/** The integer in four big-endian bytes. @throws RangeError outside 0 … 2^32-1. */
export function uint32(value: number): Uint8Array {
  if (!Number.isInteger(value)) throw new RangeError(`${value} is not an integer`);
  const bytes = Buffer.allocUnsafe(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

/** SHA-256 over public parts, each after its length in four bytes, so that no two lists hash alike. */
export function framedHash(parts: readonly Uint8Array[]): Uint8Array {
  // A copy, because a key keeps its hash, and would keep a whole block of the pool.
  return new Uint8Array(sha256(...flattened(parts.map((part) => [uint32(part.length), part]))));
}

/**
 * A uniform number in [0, limit), by rejection sampling. Each try succeeds with probability above 1/2.
 * @throws Error after 256 failed tries, which means that the random source is broken
 */
export function randomBelow(limit: bigint, random: RandomSource): bigint {
  const bits = bitLength(limit);
  const length = Math.ceil(bits / 8);
  for (let tries = 0; tries < 256; tries++) {
    const bytes = random(length);
    const value = BigInt.asUintN(bits, bytesToNumber(bytes));
    bytes.fill(0);
    if (value < limit) return value;
  }
  throw new Error("random source is broken");
}
