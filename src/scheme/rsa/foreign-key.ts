/**
 * @module Checks that an imported RSA key is valid, is not known to be weak, and can be shared among n
 * parties.
 */
import { checkPrimeSync } from "node:crypto";
import { HsmError, type HsmErrorCode } from "../../base/errors.js";
import { bitLength } from "../math/bytes.js";
import { isExponent, isModulusSize } from "./group-key.js";
import { isCoprime } from "../math/inverse.js";
import { exponentOfGroup } from "./integer-dealer.js";
import { maxModulusBits, minModulusBits, type RsaPrivateKey } from "../types.js";

export interface DealableOptions {
  readonly parties: number;
  /** The minimum size of the modulus. */
  readonly leastBits: number;
}

const millerRabinRounds = 64;
/** A ROCA modulus is a power of 65537 modulo each of these primes, whereas most numbers are not. */
const rocaPrimes = [11, 13, 17, 19, 37, 53, 61, 71, 73, 79, 97, 103, 107, 109, 127, 151, 157];

/**
 * @throws HsmError `ERR_INVALID_ARGUMENT` for an invalid or weak key, `ERR_UNSUPPORTED_MECHANISM` for a size
 * or exponent that these parties cannot sign with
 */
export function requireDealable(key: RsaPrivateKey, { parties, leastBits }: DealableOptions): void {
  const { p, q, publicExponent: e } = key;
  const modulus = p * q;
  const bits = bitLength(modulus);
  if (!isModulusSize(bits)) {
    const range = `${minModulusBits} to ${maxModulusBits} bits`;
    throw unsupportedKey(`its modulus has ${bits} bits; supported sizes are ${range}`);
  }
  if (bits < leastBits) {
    throw unsupportedKey(
      `its modulus has ${bits} bits, fewer than ${leastBits}: use --allow-short, or roll the key over`,
    );
  }
  if (e < 3n || e % 2n === 0n) throw invalidKey("its public exponent is invalid");
  if (!isExponent(e, parties)) {
    throw unsupportedKey(
      `with public exponent ${e}, ${partyLimitText(e)}, but the cluster has ${parties}`,
    );
  }
  const isKey = [p, q].every((one) => checkPrimeSync(one, { checks: millerRabinRounds }));
  if (!isKey) throw invalidKey("one of its factors is not prime");
  if (!isCoprime(e, exponentOfGroup(key)))
    throw invalidKey("its public exponent is not valid for its primes");
  // Fermat's method factors moduli of close primes (FIPS 186-5, A.1.3; also refuses p = q).
  const distance = p > q ? p - q : q - p;
  if (distance >> BigInt(Math.floor(bits / 2) - 100) === 0n)
    throw weakKey("its primes are too close");
  if (isRoca(modulus)) throw weakKey("it has the ROCA vulnerability (CVE-2017-15361)");
}

/** Nemec et al., "The return of Coppersmith's attack", CCS 2017. The false positive rate is 2^-27. */
function isRoca(modulus: bigint): boolean {
  return rocaPrimes.every((prime) => {
    const rest = Number(modulus % BigInt(prime));
    let power = 1;
    for (let exponent = 0; exponent < prime; exponent++) {
      if (power === rest) return true;
      power = (power * 65537) % prime;
    }
    return false;
  });
}

function partyLimitText(exponent: bigint): string {
  let maxParties = 1;
  while (isExponent(exponent, maxParties + 1)) maxParties++;
  return maxParties < 2 ? "no cluster can sign" : `at most ${maxParties} nodes can sign`;
}

function weakKey(reason: string): HsmError {
  return invalidKey(
    `${reason}, so the private key can be computed from the public key: roll the key over`,
  );
}

function invalidKey(reason: string): HsmError {
  return importError("ERR_INVALID_ARGUMENT", reason);
}

function unsupportedKey(reason: string): HsmError {
  return importError("ERR_UNSUPPORTED_MECHANISM", reason);
}

function importError(code: HsmErrorCode, reason: string): HsmError {
  return new HsmError(code, `this key cannot be imported: ${reason}`);
}
