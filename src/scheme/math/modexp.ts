/**
 * @module Modular exponentiation with the fastest engine of `engines.ts` that works on this machine. With
 * OpenSSL, short public exponents use its RSA public operation.
 */
import { modPow } from "bigint-mod-arith";
import { constants, createPublicKey, publicEncrypt, type KeyObject } from "node:crypto";
import { bytesToNumber, numberToBytes } from "./bytes.js";
import { engines, passesSelfTest, lengthOf, type Arithmetic, type Engine } from "./engines.js";

/**
 * Raises many bases to one exponent, which may be secret, modulo an odd N. Reuse the object: construction can
 * cost as much as an exponentiation.
 */
export class Exponentiator {
  readonly #engine: Engine;
  /** Node.js rejects 0 as a Diffie-Hellman private key. */
  #isZero = false;

  constructor(modulus: bigint, arithmetic: Arithmetic = arithmeticFor(lengthOf(modulus))) {
    this.#engine = engines[arithmetic](modulus);
  }

  /** Any `exponent` >= 0; may be longer than N. Overwrites the previous exponent. */
  setExponent(exponent: bigint): this {
    this.#isZero = exponent === 0n;
    this.#engine.setExponent(this.#isZero ? 1n : exponent);
    return this;
  }

  /** base^exponent mod N, 0 <= base < N. */
  power(base: bigint): bigint {
    return this.#isZero ? 1n : this.#engine.power(base);
  }

  /** Forgets the exponent. */
  erase(): void {
    this.setExponent(1n);
  }
}

/** Cached per modulus, because creating these objects costs more than using them. */
interface ModulusCache {
  /** OpenSSL's RSA "keys" by exponent. */
  readonly rsa: Map<bigint, KeyObject>;
  /** The exponentiators for all other exponents, created on first use. */
  readonly others: Partial<Record<Arithmetic, Exponentiator>>;
}
const caches = new WeakMap<Modulus, ModulusCache>();
const maxRsaKeys = 64;

interface Modulus {
  readonly modulus: bigint;
  readonly modulusLength: number;
}

/**
 * base^exponent mod N for a public exponent >= 1; 0 <= base < N. `key` identifies the cache entry,
 * so it must not change. Fast for odd exponents of up to 64 bits.
 */
export function publicPower(
  key: Modulus,
  base: bigint,
  exponent: bigint,
  arithmetic: Arithmetic = arithmeticFor(key.modulusLength),
): bigint {
  if (exponent === 1n) return base;
  let cached = caches.get(key);
  if (cached === undefined) {
    cached = { rsa: new Map(), others: {} };
    caches.set(key, cached);
  }
  // OpenSSL refuses longer RSA exponents for large moduli, and even ones are no RSA exponents.
  if (arithmetic !== "openssl" || exponent % 2n === 0n || exponent >> 64n > 0n) {
    const other = (cached.others[arithmetic] ??= new Exponentiator(key.modulus, arithmetic));
    return other.setExponent(exponent).power(base);
  }
  let rsa = cached.rsa.get(exponent);
  if (rsa === undefined) {
    if (cached.rsa.size >= maxRsaKeys) cached.rsa.clear();
    rsa = rsaKey(key, exponent);
    cached.rsa.set(exponent, rsa);
  }
  const block = numberToBytes(base, key.modulusLength);
  return bytesToNumber(publicEncrypt({ key: rsa, padding: constants.RSA_NO_PADDING }, block));
}

function rsaKey({ modulus, modulusLength }: Modulus, exponent: bigint): KeyObject {
  const n = Buffer.from(numberToBytes(modulus, modulusLength)).toString("base64url");
  const e = Buffer.from(numberToBytes(exponent, 8)).toString("base64url");
  return createPublicKey({ key: { kty: "RSA", n, e }, format: "jwk" });
}

/**
 * Π base^exponent mod N for small exponents >= 0, all squarings shared (Straus). Public values only.
 */
export function productOfPowers(
  factors: readonly (readonly [base: bigint, exponent: bigint])[],
  modulus: bigint,
): bigint {
  const bits = factors.map(([, exponent]) => exponent.toString(2));
  const longest = Math.max(0, ...bits.map((digits) => digits.length));
  let product: bigint | undefined;
  for (let position = longest; position > 0; position--) {
    if (product !== undefined) product = (product * product) % modulus;
    for (const [i, [base]] of factors.entries()) {
      if (bits[i]?.at(-position) !== "1") continue;
      product = product === undefined ? base : (product * base) % modulus;
    }
  }
  return product ?? 1n;
}

const chosen = new Map<number, Arithmetic>();

/**
 * The engine for a modulus of `length` bytes. The addon's code depends on the length, so each is tested
 * separately.
 */
export function arithmeticFor(length: number): Arithmetic {
  let arithmetic = chosen.get(length);
  if (arithmetic === undefined) {
    // Any odd number of that length will do, and an exponent that takes the widest windows.
    const modulus = ((256n ** BigInt(length) / 11n) * 10n) | 1n;
    if (passesSelfTest(engines.ifma, modulus, 7n ** 30n)) arithmetic = "ifma";
    else arithmetic = selfCheck().openssl ? "openssl" : "bigint";
    chosen.set(length, arithmetic);
  }
  return arithmetic;
}

let checked: { openssl: boolean } | undefined;

/** Whether OpenSSL's exponentiations work here and agree with `bigint-mod-arith`. Computed once. */
export function selfCheck(): { openssl: boolean } {
  checked ??= { openssl: passesOpensslTest() };
  return checked;
}

function passesOpensslTest(): boolean {
  // Any odd composite will do: a product of two Mersenne primes, and an exponent longer than it.
  const key = { modulus: (2n ** 521n - 1n) * (2n ** 607n - 1n), modulusLength: 141 };
  const base = key.modulus / 3n;
  const short = 65537n;
  try {
    return (
      passesSelfTest(engines.openssl, key.modulus, key.modulus << 7n) &&
      publicPower(key, base, short, "openssl") === modPow(base, short, key.modulus)
    );
  } catch {
    return false;
  }
}
