/**
 * @module Ciphertext blinding for threshold decryption (Chaum, "Blind signatures for untraceable payments",
 * CRYPTO '82). Shares are public on the streams, so the parties receive c' = c·r^e for a random unit r. Their
 * result m·r is uniform, and only the client knows r. No branch or memory access depends on m, to prevent
 * padding oracles.
 */
import { HsmError } from "../../base/errors.js";
import { bytesToNumber, numberToBytes, randomBelow } from "../math/bytes.js";
import { inverse, isCoprime } from "../math/inverse.js";
import { publicPower } from "../math/modexp.js";
import type { RandomSource, RsaPublicKey } from "../types.js";

/** A blinded ciphertext, and the function that unblinds its decryption. */
interface Blinded {
  /** c', as long as the modulus. Public. */
  readonly ciphertext: Uint8Array;
  /**
   * Maps c'^d, which `combine` has checked, to the secret padded plaintext c^d, as long as the modulus. Call
   * it once.
   */
  readonly unblind: (power: Uint8Array) => Uint8Array;
}

/** @throws HsmError `ERR_DECRYPT_FAILED` unless the ciphertext is a unit below N, as long as the modulus */
export function blind(key: RsaPublicKey, ciphertext: Uint8Array, random: RandomSource): Blinded {
  const { modulus, modulusLength, publicExponent } = key;
  const c = ciphertext.length === modulusLength ? bytesToNumber(ciphertext) : 0n;
  if (c === 0n || c >= modulus || !isCoprime(c, modulus)) {
    throw new HsmError("ERR_DECRYPT_FAILED", "cannot decrypt");
  }
  const [r, inverseOfR] = randomUnit(modulus, random);
  const blinded = (c * publicPower(key, r, publicExponent)) % modulus;
  const factor = numberToBytes((inverseOfR << BigInt(8 * modulusLength)) % modulus, modulusLength);
  return {
    ciphertext: numberToBytes(blinded, modulusLength),
    unblind(power) {
      const product = montgomeryProduct(power, factor, numberToBytes(modulus, modulusLength));
      factor.fill(0);
      return product;
    },
  };
}

function randomUnit(modulus: bigint, random: RandomSource): readonly [bigint, bigint] {
  for (;;) {
    const r = randomBelow(modulus, random);
    const inverseOfR = r > 1n ? inverse(r, modulus) : undefined;
    if (inverseOfR !== undefined) return [r, inverseOfR];
  }
}

/**
 * a·b·256^-k mod N for big-endian numbers of k bytes, with a and b below an odd N (Montgomery 1985). The
 * timing of `bigint` would reveal whether the product is short, which is the oracle that Manger's attack
 * needs. Here the steps do not depend on the values, and intermediate values stay below 2^18.
 */
function montgomeryProduct(a: Uint8Array, b: Uint8Array, modulus: Uint8Array): Uint8Array {
  const k = modulus.length;
  const x = littleEndian(a);
  const y = littleEndian(b);
  const n = littleEndian(modulus);
  const minusInverse = negatedInverse(n[0] ?? 0);
  const sum = new Int32Array(k + 1);
  for (let i = 0; i < k; i++) {
    const digit = x[i] ?? 0;
    const quotient = (((sum[0] ?? 0) + digit * (y[0] ?? 0)) * minusInverse) & 0xff;
    let carry = ((sum[0] ?? 0) + digit * (y[0] ?? 0) + quotient * (n[0] ?? 0)) >> 8;
    for (let j = 1; j < k; j++) {
      carry += (sum[j] ?? 0) + digit * (y[j] ?? 0) + quotient * (n[j] ?? 0);
      sum[j - 1] = carry & 0xff;
      carry >>= 8;
    }
    carry += sum[k] ?? 0;
    sum[k - 1] = carry & 0xff;
    sum[k] = carry >> 8;
  }
  const product = lessModulus(sum, n);
  for (const secret of [x, y, sum]) secret.fill(0);
  return product;
}

function littleEndian(bytes: Uint8Array): Int32Array {
  const last = bytes.length - 1;
  return Int32Array.from(bytes, (_, i) => bytes[last - i] ?? 0);
}

/** `sum` or `sum` - N, whichever is in range, big-endian: both are computed, a mask picks. */
function lessModulus(sum: Int32Array, modulus: Int32Array): Uint8Array {
  const k = modulus.length;
  const difference = new Int32Array(k);
  let borrow = 0;
  for (let j = 0; j < k; j++) {
    const digit = (sum[j] ?? 0) - (modulus[j] ?? 0) + borrow;
    difference[j] = digit & 0xff;
    borrow = digit >> 31;
  }
  // All ones when the subtraction went below zero: then the sum was below N.
  const isBelow = ((sum[k] ?? 0) + borrow) >> 31;
  const picked = new Uint8Array(k);
  for (let j = 0; j < k; j++) {
    picked[k - 1 - j] = ((sum[j] ?? 0) & isBelow) | ((difference[j] ?? 0) & ~isBelow);
  }
  difference.fill(0);
  return picked;
}

/** -n^-1 mod 256 for an odd n: each step of Newton's iteration doubles the bits that are right. */
function negatedInverse(n: number): number {
  let inverseOfN = n;
  for (let bits = 3; bits < 8; bits *= 2) inverseOfN = (inverseOfN * (2 - n * inverseOfN)) & 0xff;
  return (256 - inverseOfN) & 0xff;
}
