/**
 * @module The public computations of one attempt in FROST(Ed25519, SHA-512) (RFC 9591, sections 4 and 6.1). A
 * party's round message is its hiding and binding nonce commitments, D_i ‖ E_i.
 */
import { createHash } from "node:crypto";
import { HsmError } from "../../base/errors.js";
import { bytesToNumber, modulo, numberToBytes } from "../math/bytes.js";
import type { PartyShare } from "../scheme.js";
import { elementLength, groupOrder } from "./edwards.js";
import { weightAtZero } from "../elliptic/group.js";

export const nonceCommitmentLength: number = 2 * elementLength;
const context = "FROST-ED25519-SHA512-v1";

/** A key's public values, in wire encoding. */
export interface FrostGroup {
  readonly publicKey: Uint8Array;
  /** Y_i = x_i·B; party i is at index i-1. */
  readonly verificationKeys: readonly Uint8Array[];
  readonly threshold: number;
  readonly parties: number;
}

/** ρ_i for each party of the attempt, in its order (section 4.4). */
export function bindingFactors(
  { publicKey }: Pick<FrostGroup, "publicKey">,
  message: Uint8Array,
  parties: readonly number[],
  nonceCommitments: readonly Uint8Array[],
): bigint[] {
  const list = parties.flatMap((party, i) => [
    identifier(party),
    nonceCommitments[i] ?? new Uint8Array(),
  ]);
  const prefix = [publicKey, hash("msg", message), hash("com", ...list)];
  return parties.map((party) => numberOf(hash("rho", ...prefix, identifier(party))));
}

/** c, the challenge of RFC 8032 (section 4.6). */
export function challenge(
  { publicKey }: Pick<FrostGroup, "publicKey">,
  commitment: Uint8Array,
  message: Uint8Array,
): bigint {
  const digest = createHash("sha512").update(commitment).update(publicKey).update(message);
  return numberOf(digest.digest());
}

/** SHA-512 for one of the protocol's purposes: H1, H3, H4 and H5 before any reduction. */
export function hash(
  purpose: "rho" | "nonce" | "msg" | "com",
  ...parts: readonly Uint8Array[]
): Uint8Array {
  const digest = createHash("sha512").update(context + purpose);
  for (const part of parts) digest.update(part);
  return digest.digest();
}

const maxCoefficients = 4096;
const coefficients = new Map<string, bigint>();

/** λ_i: the party's weight when these parties interpolate at 0 (section 4.2). */
export function weight(parties: readonly number[], party: number): bigint {
  const name = `${parties.join()} ${party}`;
  let found = coefficients.get(name);
  if (found === undefined) {
    found = modulo(weightAtZero(groupOrder, parties, party), groupOrder);
    if (coefficients.size >= maxCoefficients) coefficients.clear();
    coefficients.set(name, found);
  }
  return found;
}

/**
 * The signing set: exactly the requested parties, in ascending order. They must be at least k distinct parties
 * of the key.
 * @throws HsmError `ERR_INVALID_ARGUMENT`
 */
export function signersOf(
  { threshold, parties }: Pick<FrostGroup, "threshold" | "parties">,
  asked: readonly number[],
): readonly number[] {
  const signers = [...new Set(asked)].toSorted((one, other) => one - other);
  const areInRange = signers.every(
    (party) => Number.isInteger(party) && party > 0 && party <= parties,
  );
  if (areInRange && signers.length === asked.length && signers.length >= threshold) return signers;
  const text = `expected ${threshold} or more of ${parties} parties, each once, got ${asked.join()}`;
  throw new HsmError("ERR_INVALID_ARGUMENT", text);
}

/** Little-endian. For public values only: bigint arithmetic is not constant-time. */
export function numberOf(bytes: Uint8Array): bigint {
  return bytesToNumber(bytes.toReversed()) % groupOrder;
}

export function scalarOf(number: bigint): Uint8Array {
  return numberToBytes(number, elementLength).toReversed();
}

function identifier(party: number): Uint8Array {
  return scalarOf(BigInt(party));
}

export function hidingOf(nonceCommitment: Uint8Array): Uint8Array {
  return nonceCommitment.subarray(0, elementLength);
}

export function bindingOf(nonceCommitment: Uint8Array): Uint8Array {
  return nonceCommitment.subarray(elementLength);
}

/** A party's answer to one input, in range. */
export interface FrostShare extends PartyShare {
  /** R, as this party has computed it. */
  readonly commitment: Uint8Array;
  /** z_i */
  readonly response: bigint;
  readonly signers: readonly number[];
  readonly words: readonly Uint8Array[];
}
