/**
 * @module Signature shares (Shoup 2000, section 3, "Generating a signature share"):
 * x_i = x^{2Δs_i} mod N, in canonical form.
 *
 * Divergence from the paper, which takes x_i in Z_N*: combining and proving use x_i² only, so -x_i would
 * pass as well, and a node could give two answers. Our share is the smaller of x_i and N-x_i, an
 * element of the group of signed quadratic residues (Hofheinz and Kiltz, CRYPTO 2009); the larger one
 * is refused. A share is a function of key, party and message, and nothing is lost: -1 is no square modulo N when p and
 * q are 3 modulo 4, and with other primes x_i² is what counts.
 */
import { HsmError, InvalidSignatureShareError } from "../../base/errors.js";
import { bytesToNumber } from "../math/bytes.js";
import { isParty } from "./group-key.js";
import { areNonDegenerate } from "../math/inverse.js";
import { provesByOthers } from "./sharing.js";
import type { GroupKey, RsaPublicKey, SignatureShare } from "../types.js";

/**
 * x, the number that is signed. It must not be 0 or ±1 modulo either factor of N. Someone who knows the
 * factors could use such an x to frame honest parties: their correct shares would be degenerate too, and so
 * malformed or unprovable.
 * @throws HsmError `ERR_INVALID_ARGUMENT`
 */
export function messageRepresentative(key: RsaPublicKey, encodedMessage: Uint8Array): bigint {
  const [x = 0n] = messageRepresentatives(key, [encodedMessage]);
  return x;
}

/** `messageRepresentative` for many messages at the cost of one. Throws if any of them is invalid. */
export function messageRepresentatives(
  key: RsaPublicKey,
  encodedMessages: readonly Uint8Array[],
): bigint[] {
  const all = encodedMessages.map((message) => numberInRange(key, message));
  if (!areNonDegenerate(all, key.modulus)) {
    const text = "encoded message is 0 or ±1 modulo a factor of the modulus";
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  return all;
}

/**
 * A cheaper check of 1 < x < N-1 only. It suffices for combining and verifying, but not for computing shares
 * or assigning blame.
 * @throws HsmError `ERR_INVALID_ARGUMENT`
 */
export function numberInRange(key: RsaPublicKey, encodedMessage: Uint8Array): bigint {
  const x = encodedMessage.length === key.modulusLength ? bytesToNumber(encodedMessage) : 0n;
  if (x <= 1n || x >= key.modulus - 1n) {
    throw new HsmError("ERR_INVALID_ARGUMENT", "encoded message is out of range for the modulus");
  }
  return x;
}

/** The smaller of ±x_i. */
export function smallerOf(group: GroupKey, value: bigint): bigint {
  return 2n * value < group.modulus ? value : group.modulus - value;
}

/**
 * Parses a share: exactly as long as N, with 1 < x_i <= (N-1)/2. For an imported key 1 is also allowed,
 * because anyone who knows the primes can find messages whose correct share is 1. `index` must be the
 * authenticated sender's party. `findQuorum` or `verifyShareProof` verifies the share. Both reject one that is
 * not coprime to N, which takes a factor of N to find.
 * @throws HsmError `ERR_INVALID_SIGNATURE_SHARE`, with the party as culprit if it exists
 */
export function parseSignatureShare(
  group: GroupKey,
  index: number,
  bytes: Uint8Array,
): SignatureShare {
  if (!isParty(group, index)) {
    throw new InvalidSignatureShareError([], `party ${index} is not in 1…${group.parties}`);
  }
  const value = bytes.length === group.modulusLength ? bytesToNumber(bytes) : 0n;
  const minimum = provesByOthers(group) ? 2n : 1n;
  if (value < minimum || value !== smallerOf(group, value)) {
    throw new InvalidSignatureShareError([index], `signature share of party ${index} is malformed`);
  }
  return { index, value };
}
