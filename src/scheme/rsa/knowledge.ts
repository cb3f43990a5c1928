/**
 * @module Proof of knowledge of an integer s with v_i² = v^(2s).
 *
 * It shows v_i = v^s only up to an element of small order: with −v_i, every even challenge passes. That is enough for an
 * erasure, because the prover still knows s. With safe primes, squaring removes all such elements.
 *
 * Schnorr's proof alone does not show that for a base that the prover chose. With v = w^e and v_i = w^a, the exponent
 * is the fraction a/e. Such a record is sound, needs no private key, and can answer every challenge that e divides. So
 * the same response must also open a commitment P to s in a group where the prover has no roots.
 *
 * That group's modulus M has 2048 bits, which limits soundness to about 112 bits for keys of any size. M is not known to
 * have safe primes, so g need not be a power of h. Someone who factors M may then learn s modulo a small number from P.
 */
import { hedgedRandom } from "../../base/native/hedged-random.js";
import { bytesToNumber, concatBytes, framedHash, numberToBytes } from "../math/bytes.js";
import { inverse } from "../math/inverse.js";
import { Exponentiator, publicPower } from "../math/modexp.js";
import type { GroupKey } from "../types.js";
import { isParty, verificationKey } from "./group-key.js";
import { blindingLength, commitmentGroup, commitToInteger } from "./integer-commitment.js";
import type { KeyShare } from "./key-share.js";
import { nonceExtraBytes, responseExtraBytes } from "./proof.js";
import { secretLength } from "./sharing.js";

const challengeLength = 32;

/** `c ‖ P ‖ z ‖ z'`, with P = g^s·h^ρ, z = r + c·s and z' = r' + c·ρ. */
export function proveKnowledge(group: GroupKey, share: KeyShare, binding: Uint8Array): Uint8Array {
  const random = hedgedRandom(binding);
  const draw = (length: number): bigint => {
    const bytes = random(length);
    const number = bytesToNumber(bytes);
    bytes.fill(0);
    return number;
  };
  const blinding = draw(blindingLength);
  const nonce = draw(secretLength(group) + nonceExtraBytes);
  const blindingNonce = draw(blindingLength + nonceExtraBytes);
  const commitment = commitToInteger(share.secret, blinding);
  const exponentiator = new Exponentiator(group.modulus).setExponent(nonce);
  const first = [
    exponentiator.power(group.verificationBase),
    commitToInteger(nonce, blindingNonce),
  ];
  exponentiator.erase();
  const challenge = knowledgeChallenge(group, share.index, [commitment, ...first], binding);
  const responses = [nonce + challenge * share.secret, blindingNonce + challenge * blinding];
  return knowledgeProofBytes(group, [challenge, commitment, ...responses]);
}

/** A malformed proof gives false. */
export function isKnowledgeProof(
  group: GroupKey,
  party: number,
  proof: Uint8Array,
  binding: Uint8Array,
): boolean {
  let end = 0;
  const [challenge = 0n, commitment = 0n, response = 0n, blindingResponse = 0n] = fieldLengths(
    group,
  ).map((length) => {
    end += length;
    return bytesToNumber(proof.subarray(end - length, end));
  });
  if (proof.length !== end || !isParty(group, party)) return false;
  if (challenge === 0n || response === 0n || commitment >= commitmentGroup.modulus) return false;
  const overKey = inverse(verificationKey(group, party), group.modulus);
  const overCommitment = inverse(commitment, commitmentGroup.modulus);
  if (overKey === undefined || overCommitment === undefined) return false;
  const power = publicPower(group, group.verificationBase, response);
  const opened = commitToInteger(response, blindingResponse);
  const first = [
    (power * publicPower(group, overKey, challenge)) % group.modulus,
    (opened * publicPower(commitmentGroup, overCommitment, challenge)) % commitmentGroup.modulus,
  ];
  return knowledgeChallenge(group, party, [commitment, ...first], binding) === challenge;
}

/** `sent`: P, v^r and g^r·h^r'. */
export function knowledgeChallenge(
  group: GroupKey,
  party: number,
  sent: readonly bigint[],
  binding: Uint8Array,
): bigint {
  const length = Math.max(group.modulusLength, commitmentGroup.modulusLength);
  const numbers = [group.modulus, group.verificationBase, verificationKey(group, party), ...sent];
  const parts = numbers.map((one) => numberToBytes(one, length));
  return bytesToNumber(framedHash([Buffer.from("thsm/v1 rsa knowledge"), ...parts, binding]));
}

export function knowledgeProofBytes(group: GroupKey, fields: readonly bigint[]): Uint8Array {
  return concatBytes(
    fieldLengths(group).map((length, i) => numberToBytes(fields[i] ?? 0n, length)),
  );
}

function fieldLengths(group: GroupKey): number[] {
  const responses = [secretLength(group), blindingLength].map((one) => one + responseExtraBytes);
  return [challengeLength, commitmentGroup.modulusLength, ...responses];
}
