/**
 * @module Three implementations of base^exponent mod N, of which `modexp.ts` picks one. The addon needs
 * AVX-512 IFMA. OpenSSL's constant-time exponentiation is reached through Diffie-Hellman with N as the
 * "prime". `bigint-mod-arith` is the reference for both, and the fallback (FIPS builds of OpenSSL): 10 times
 * slower, and *not* constant-time.
 */
import { modPow } from "bigint-mod-arith";
import { createDiffieHellman } from "node:crypto";
import { loadIfma } from "../../base/native/ifma.js";
import { bytesToNumber, numberToBytes } from "./bytes.js";

export type Arithmetic = "ifma" | "openssl" | "bigint";

/** Exponentiation modulo one odd N. */
export interface Engine {
  /** Sets an exponent of at least 1, which may be longer than N. Overwrites the previous exponent, except in the `bigint` engine. */
  setExponent(exponent: bigint): void;
  /** 0 <= base < N. */
  power(base: bigint): bigint;
}

export const engines: Readonly<Record<Arithmetic, (modulus: bigint) => Engine>> = {
  ifma: ifmaEngine,
  openssl: opensslEngine,
  bigint: bigintEngine,
};

const wordBytes = 8;

export function lengthOf(value: bigint): number {
  return Math.ceil(value.toString(16).length / 2);
}

function ifmaEngine(modulus: bigint): Engine {
  const ifma = loadIfma();
  const length = lengthOf(modulus);
  const bits = ifma?.montgomeryBits(length) ?? 0;
  const n = numberToBytes(modulus, length);
  const rSquared = numberToBytes((1n << BigInt(2 * bits)) % modulus, length);
  let exponent: Uint8Array = Uint8Array.of(1);
  return {
    setExponent(next) {
      // Timing reveals the length. Pad a possibly secret exponent to whole words, as OpenSSL does.
      const bytes = lengthOf(next);
      const paddedLength = bytes <= wordBytes ? bytes : wordBytes * Math.ceil(bytes / wordBytes);
      const previous = exponent;
      exponent = numberToBytes(next, paddedLength);
      previous.fill(0);
    },
    power(base) {
      const number = numberToBytes(base, length);
      if (ifma?.power(n, rSquared, exponent, number) !== true) {
        throw new RangeError(`IFMA takes no such modulus here: ${length} bytes, or an even one`);
      }
      const result = bytesToNumber(number);
      // A blinding factor's power is a secret.
      number.fill(0);
      return result;
    },
  };
}

/** Construction tests N for primality, which costs about one exponentiation. */
function opensslEngine(modulus: bigint): Engine {
  const length = lengthOf(modulus);
  const dh = createDiffieHellman(numberToBytes(modulus, length), Uint8Array.of(2));
  return {
    setExponent(exponent) {
      const bytes = numberToBytes(exponent, lengthOf(exponent));
      dh.setPrivateKey(bytes);
      bytes.fill(0);
    },
    power(base) {
      // As a key agreement, OpenSSL refuses the bases 0, 1 and N-1 and the results 1 and N-1. They are legal here,
      // and `factorsBy` meets those results half of the time.
      try {
        return bytesToNumber(dh.computeSecret(numberToBytes(base, length)));
      } catch {
        return modPow(base, bytesToNumber(dh.getPrivateKey()), modulus);
      }
    },
  };
}

function bigintEngine(modulus: bigint): Engine {
  let exponent = 1n;
  return {
    setExponent(next) {
      exponent = next;
    },
    power: (base) => modPow(base, exponent, modulus),
  };
}

/** Whether the engine can be constructed for this N, and agrees with `bigint-mod-arith` on one power. */
export function passesSelfTest(
  make: (modulus: bigint) => Engine,
  modulus: bigint,
  exponent: bigint,
): boolean {
  const base = modulus / 3n;
  try {
    const engine = make(modulus);
    engine.setExponent(exponent);
    return engine.power(base) === modPow(base, exponent, modulus);
  } catch {
    return false;
  }
}
