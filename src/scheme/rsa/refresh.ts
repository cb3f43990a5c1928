/**
 * @module New shares of an RSA key without its dealer (Herzberg et al., "Proactive secret sharing", CRYPTO '95; over the
 * integers after Frankel et al., "Optimal resilience proactive public-key cryptosystems", FOCS '97): s_i' = s_i + Σ g_j(i)
 * with random polynomials g_j that are 0 at 0. Nobody knows m, so nothing is reduced, and the ranges hide: `sharing.ts`.
 *
 * Shares modulo m are first multiplied by n!, in every party's head: without that k-1 parties' refreshed shares would
 * still tell what the old ones were modulo small numbers. Commitments are powers of u and used squared, which makes a
 * square of whatever a dealer says: all squares are powers of v = u². A key as dealt has no known root of v; its v
 * becomes u.
 */
import { randomBytes } from "node:crypto";
import { HsmError } from "../../errors.js";
import { bytesToNumber, numberToBytes } from "../math/bytes.js";
import { isParty } from "./group-key.js";
import { areWhole, isCoprime } from "../math/inverse.js";
import { KeyShare, parseKeyShare, serializeKeyShare } from "./key-share.js";
import { Exponentiator, productOfPowers } from "../math/modexp.js";
import { evaluate, randomPolynomial } from "../math/polynomial.js";
import type { Contribution, Refresh } from "../scheme.js";
import { mostRefreshes, multiplierOf, pieceLimit, refreshLimit, secretLength } from "./sharing.js";
import type { GroupKey, RandomSource } from "../types.js";

/** A dealer's polynomial. `bigint` neither hides nor forgets what it computes; what leaves this object is bytes. */
export function contribute(group: GroupKey, random: RandomSource = randomBytes): Contribution {
  const { modulusLength, threshold } = group;
  let polynomial = randomPolynomial(0n, threshold, refreshLimit(group), random);
  const exponentiator = new Exponentiator(group.modulus);
  const commitments = polynomial
    .slice(1)
    .map((coefficient) => exponentiator.setExponent(coefficient).power(rootOf(group)))
    .map((power) => numberToBytes(power, modulusLength));
  exponentiator.erase();
  return {
    commitments,
    pieceOf: (party) => numberToBytes(evaluate(polynomial, party), pieceLength(group)),
    erase() {
      polynomial = [];
    },
  };
}

/**
 * The next dealing's group key.
 * @throws HsmError `ERR_INVALID_MESSAGE` for commitments that are none, or that leave a party without a share
 */
export function refreshedGroup(
  group: GroupKey,
  commitments: readonly (readonly Uint8Array[])[],
): GroupKey {
  const { modulus, verificationRoot } = group;
  const root = rootOf(group);
  const next = { ...group, verificationRoot: root };
  const all = commitments.map((one) => squaresOf(group, one));
  const sums = (all[0] ?? []).map((_, i) =>
    all.reduce((product, one) => (product * (one[i] ?? 0n)) % modulus, 1n),
  );
  // Of shares as dealt: by another v, and of n!·d.
  const lift =
    verificationRoot === undefined ? (2n * multiplierOf(next)) / multiplierOf(group) : 1n;
  const verificationKeys = group.verificationKeys.map((key, i) => {
    const lifted = productOfPowers([[key, lift]], modulus);
    return (lifted * powerAt(sums, i + 1, modulus)) % modulus;
  });
  // Who deals last has seen what the others add to v_i, and could make nothing of it.
  const without = verificationKeys.findIndex((key) => !areWhole([key], modulus));
  if (without >= 0) {
    throw new HsmError("ERR_INVALID_MESSAGE", `party ${without + 1} would have no share`);
  }
  return Object.freeze({
    ...next,
    verificationBase: root ** 2n % modulus,
    verificationKeys: Object.freeze(verificationKeys),
  });
}

/** @see Refresh.renew */
export function renewedShare(
  group: GroupKey,
  secret: Uint8Array,
  pieces: readonly Uint8Array[],
): Uint8Array {
  const numbers = pieces.map((piece) => pieceIn(group, piece));
  const isWhole = numbers.length === group.threshold && !numbers.includes(undefined);
  if (!isWhole) throw new HsmError("ERR_INVALID_KEY_SHARE", "a sub-share is out of range");
  const next = { ...group, verificationRoot: rootOf(group) };
  const share = parseKeyShare(secret, group);
  try {
    const lifted = (share.secret * multiplierOf(next)) / multiplierOf(group);
    const sum = numbers.reduce<bigint>((all, number) => all + (number ?? 0n), lifted);
    const renewed = new KeyShare(share.index, numberToBytes(sum, secretLength(next)));
    const bytes = serializeKeyShare(renewed, next);
    renewed.erase();
    return bytes;
  } finally {
    share.erase();
  }
}

/** @see Refresh.isPiece */
export function isPieceOf(
  group: GroupKey,
  party: number,
  commitments: readonly Uint8Array[],
  piece: Uint8Array,
): boolean {
  const number = pieceIn(group, piece);
  if (number === undefined || !isParty(group, party)) return false;
  const { modulus } = group;
  const exponentiator = new Exponentiator(modulus).setExponent(number);
  const own = exponentiator.power(rootOf(group) ** 2n % modulus);
  exponentiator.erase();
  return own === powerAt(squaresOf(group, commitments), party, modulus);
}

/** For a key of each RSA scheme. */
export function refreshOf(
  groupOf: (key: Parameters<Refresh["contribute"]>[0]) => GroupKey,
  recordOf: (group: GroupKey) => ReturnType<Refresh["next"]>,
): Refresh {
  return {
    most: mostRefreshes,
    contribute: (key) => contribute(groupOf(key)),
    next: (key, commitments) => recordOf(refreshedGroup(groupOf(key), commitments)),
    renew: (key, secret, pieces) => renewedShare(groupOf(key), secret, pieces),
    isPiece: (key, party, commitments, piece) => isPieceOf(groupOf(key), party, commitments, piece),
  };
}

function rootOf({ verificationRoot, verificationBase }: GroupKey): bigint {
  return verificationRoot ?? verificationBase;
}

function pieceLength(group: GroupKey): number {
  return Math.ceil(pieceLimit(group, refreshLimit(group)).toString(16).length / 2);
}

function pieceIn(group: GroupKey, piece: Uint8Array): bigint | undefined {
  const number = bytesToNumber(piece);
  const isInRange =
    piece.length === pieceLength(group) && number < pieceLimit(group, refreshLimit(group));
  return isInRange ? number : undefined;
}

/** @throws HsmError `ERR_INVALID_MESSAGE` */
function squaresOf(
  { modulus, modulusLength, threshold }: GroupKey,
  commitments: readonly Uint8Array[],
): bigint[] {
  const numbers = commitments.map(bytesToNumber);
  const areUnits =
    commitments.length === threshold - 1 &&
    commitments.every(({ length }) => length === modulusLength) &&
    numbers.every((one) => one > 0n && one < modulus && isCoprime(one, modulus));
  if (!areUnits) throw new HsmError("ERR_INVALID_MESSAGE", "commitments are out of range");
  return numbers.map((one) => one ** 2n % modulus);
}

/** Π A_t^{i^t} over t = 1, 2, …, by Horner's rule: what the polynomial is at i, in the exponent. */
function powerAt(powers: readonly bigint[], party: number, modulus: bigint): bigint {
  return powers.reduceRight(
    (product, one) => productOfPowers([[(product * one) % modulus, BigInt(party)]], modulus),
    1n,
  );
}
