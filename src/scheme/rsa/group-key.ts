/**
 * @module The public record of a key: bytes to numbers and back, with every range checked. What Shoup
 * 2000, section 3 calls the public key (N, e) and the verification keys VK, VK_i.
 */
import { HsmError } from "../../errors.js";
import { isValidThreshold } from "../../util/threshold.js";
import { bitLength, bytesToNumber, numberToBytes } from "../math/bytes.js";
import { areWhole, isCoprime } from "../math/inverse.js";
import { factorial } from "../math/polynomial.js";
import {
  type GroupKey,
  type GroupKeyBytes,
  maxModulusBits,
  minModulusBits,
  publicExponent as ourExponent,
  type Sharing,
} from "../types.js";

/**
 * The checked and frozen group key in a public record: N of 1024 to 4096 bits and of a form that a product
 * of two safe primes has; e = 65537; n/2 < k <= n <= 32; v and n keys v_i in (1, N), 0 or ±1 modulo neither
 * factor, all in canonical bytes. Not checked, because nobody can who has not dealt: that N has two safe factors and
 * that v and v_i are squares. For that the dealer is trusted.
 * With a `sharing` N and e are somebody else's: N is odd, of 1024 to 4096 bits, and e is any exponent
 * that n parties can sign with.
 * @throws HsmError `ERR_INVALID_MESSAGE` for whatever is not such a record.
 */
export function parseGroupKey(bytes: GroupKeyBytes, sharing?: Sharing): GroupKey {
  const { threshold, parties } = bytes;
  const modulusLength = bytes.modulus.length;
  check(modulusLength <= maxModulusBits / 8 && (bytes.modulus[0] ?? 0) !== 0, "modulus");
  const modulus = bytesToNumber(bytes.modulus);
  const modulusBits = bitLength(modulus);
  const isOurs = sharing === undefined;
  check(isModulusSize(modulusBits), "modulus");
  // A safe prime above 7 is 11 modulo 12.
  check(isOurs ? modulus % 12n === 1n : modulus % 2n === 1n, "modulus");
  check(isValidThreshold(threshold, parties), "threshold or number of parties");
  const { length, 0: first } = bytes.publicExponent;
  check(length <= maxExponentBytes && first !== 0, "exponent");
  const publicExponent = bytesToNumber(bytes.publicExponent);
  check(isOurs ? publicExponent === ourExponent : isExponent(publicExponent, parties), "exponent");

  check(bytes.verificationKeys.length === parties, "number of verification keys");
  const element = (encoded: Uint8Array, name: string): bigint => {
    check(encoded.length === modulusLength, name);
    const value = bytesToNumber(encoded);
    check(1n < value && value < modulus, name);
    return value;
  };
  const verificationBase = element(bytes.verificationBase, "verification base");
  const verificationKeys = bytes.verificationKeys.map((key, i) =>
    element(key, `verification key ${i + 1}`),
  );
  const { verificationRoot: rootBytes } = bytes;
  const root = rootBytes === undefined ? undefined : element(rootBytes, "verification root");
  check(root === undefined || root ** 2n % modulus === verificationBase, "verification root");
  // A party whose v_i is ±1 modulo a factor would have shares that are ±1 there, too, and so are none.
  check(areWhole([verificationBase, ...verificationKeys], modulus), "order of a verification key");
  return Object.freeze({
    modulus,
    modulusBits,
    modulusLength,
    publicExponent,
    threshold,
    parties,
    verificationBase,
    verificationKeys: Object.freeze(verificationKeys),
    ...(isOurs ? {} : { sharing }),
    ...(root === undefined ? {} : { verificationRoot: root }),
  });
}

/** Whether an RSA key may have this size. */
export function isModulusSize(bits: number): boolean {
  return Number.isInteger(bits) && bits >= minModulusBits && bits <= maxModulusBits;
}

/** OpenSSL takes longer ones for short moduli only. */
const maxExponentBytes = 8;

/**
 * Whether n parties can sign with it: `combine` needs the inverse of n!'s factors modulo e, so e has no prime factor up
 * to n. 3 serves two parties, 17 sixteen.
 */
export function isExponent(exponent: bigint, parties: number): boolean {
  return (
    exponent >= 3n &&
    exponent >> BigInt(8 * maxExponentBytes) === 0n &&
    isCoprime((2n * factorial(parties)) % exponent, exponent)
  );
}

/** The inverse of `parseGroupKey`. */
export function groupKeyBytes(group: GroupKey): GroupKeyBytes {
  const { modulusLength: length, publicExponent, verificationRoot: root } = group;
  return {
    modulus: numberToBytes(group.modulus, length),
    publicExponent: numberToBytes(publicExponent, Math.ceil(bitLength(publicExponent) / 8)),
    threshold: group.threshold,
    parties: group.parties,
    verificationBase: numberToBytes(group.verificationBase, length),
    verificationKeys: group.verificationKeys.map((key) => numberToBytes(key, length)),
    ...(root === undefined ? {} : { verificationRoot: numberToBytes(root, length) }),
  };
}

/** Whether `index` names a party of the group: an integer, 1 … n. */
export function isParty(group: GroupKey, index: number): boolean {
  return Number.isInteger(index) && index >= 1 && index <= group.parties;
}

/** v_i of a party. @throws RangeError when there is no such party. */
export function verificationKey(group: GroupKey, index: number): bigint {
  const key = group.verificationKeys[index - 1];
  if (key === undefined) throw new RangeError(`party ${index} is not in 1…${group.parties}`);
  return key;
}

function check(holds: boolean, name: string): void {
  if (!holds) throw new HsmError("ERR_INVALID_MESSAGE", `group key: ${name} out of range`);
}
