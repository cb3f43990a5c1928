/**
 * @module Encoding and range checks of an RSA key's public record: the public key (N, e) and the verification
 * keys VK, VK_i of Shoup 2000, section 3.
 */
import { HsmError } from "../../base/errors.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import { isValidThreshold } from "../../base/util/threshold.js";
import { bitLength, bytesToNumber, numberToBytes } from "../math/bytes.js";
import { areNonDegenerate, isCoprime } from "../math/inverse.js";
import { factorial } from "../math/polynomial.js";
import { parseReshared, resharedBytes } from "./reshared.js";
import {
  type GroupKey,
  type GroupKeyBytes,
  maxModulusBits,
  minModulusBits,
  publicExponent as ourExponent,
  type Sharing,
} from "../types.js";

/**
 * Parses and freezes a public record. Checks that N has 1024 to 4096 bits and the residue of a product of two
 * safe primes; that e = 65537; that n/2 < k <= n <= 32; and that v and the n keys v_i are canonically encoded,
 * in (1, N), and not 0 or ±1 modulo either factor. The dealer is trusted that N has two safe factors and that
 * v and v_i are squares, because only the dealer can check that.
 * With a `sharing`, the key was imported: N need only be odd, and e is any exponent that n parties can sign
 * with.
 * @throws HsmError `ERR_INVALID_MESSAGE` for an invalid record
 */
export function parseGroupKey(bytes: GroupKeyBytes, sharing?: Sharing): GroupKey {
  const { threshold, parties } = bytes;
  const modulusLength = bytes.modulus.length;
  check(modulusLength <= maxModulusBits / 8 && (bytes.modulus[0] ?? 0) !== 0, "modulus");
  const modulus = bytesToNumber(bytes.modulus);
  const modulusBits = bitLength(modulus);
  const isGenerated = sharing === undefined;
  check(isModulusSize(modulusBits), "modulus");
  // A safe prime above 7 is 11 modulo 12.
  check(isGenerated ? modulus % 12n === 1n : modulus % 2n === 1n, "modulus");
  check(isValidThreshold(threshold, parties), "threshold or number of parties");
  const { length, 0: first } = bytes.publicExponent;
  check(length <= maxExponentBytes && first !== 0, "exponent");
  const publicExponent = bytesToNumber(bytes.publicExponent);
  check(
    isGenerated ? publicExponent === ourExponent : isExponent(publicExponent, parties),
    "exponent",
  );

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
  check(root === undefined || bytes.public === undefined, "verification root");
  const reshared =
    bytes.public && parseReshared(bytes.public, { modulus, publicExponent, threshold, parties });
  // If v_i were ±1 modulo a factor, so would the party's signature shares be, which makes them invalid.
  check(
    areNonDegenerate([verificationBase, ...verificationKeys], modulus),
    "order of a verification key",
  );
  return Object.freeze({
    modulus,
    modulusBits,
    modulusLength,
    publicExponent,
    threshold,
    parties,
    verificationBase,
    verificationKeys: Object.freeze(verificationKeys),
    ...(isGenerated ? {} : { sharing }),
    ...omitUndefined({ verificationRoot: root, reshared }),
  });
}

/** Whether an RSA key may have this size. */
export function isModulusSize(bits: number): boolean {
  return Number.isInteger(bits) && bits >= minModulusBits && bits <= maxModulusBits;
}

/** OpenSSL accepts longer exponents only for short moduli. */
const maxExponentBytes = 8;

/**
 * Whether n parties can sign with this exponent. `combine` inverts the factors of n! modulo e, so e must have
 * no prime factor up to n. For example, 3 allows two parties and 17 allows sixteen.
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
    ...(group.reshared === undefined ? {} : { public: resharedBytes(group.reshared) }),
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
