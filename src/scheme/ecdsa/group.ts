/** @module Encoding and range checks of an ECDSA key's public record. */
import { HsmError } from "../../base/errors.js";
import { framedHash, splitBytes } from "../math/bytes.js";
import { isCommonPoint } from "./common-points.js";
import type { EcdsaCurve } from "./curves.js";
import { parsePoint } from "./points.js";

/** The number of subset keys, n choose t, is too large beyond this. */
export const maxEcdsaParties = 9;
export const commitmentLength = 32;

/** The public values of a dealt ECDSA key. */
export interface EcdsaGroup {
  readonly curve: EcdsaCurve;
  /** The number of signers: 2t+1. */
  readonly threshold: number;
  readonly parties: number;
  /** t: the number of compromised parties that the key tolerates. Each subset key excludes t parties. */
  readonly maxStolen: number;
  /** X */
  readonly publicKey: Uint8Array;
  /** X_i; party i is at index i−1. */
  readonly partyKeys: readonly Uint8Array[];
  /** Commitments to the subset keys, in lexicographic order of the excluded parties. */
  readonly commitments: readonly Uint8Array[];
  /** As in the key's proposal. */
  readonly bytes: Uint8Array;
  /** Hash of the whole record, unique to the dealing. */
  readonly hash: Uint8Array;
}

/** The threshold must be odd, at least 3, and a majority of at most 9 parties. */
export function isEcdsaThreshold(threshold: number, parties: number): boolean {
  return (
    Number.isInteger(parties) &&
    parties <= maxEcdsaParties &&
    threshold >= 3 &&
    threshold % 2 === 1 &&
    2 * threshold > parties &&
    threshold <= parties
  );
}

/** t, where 2t+1 sign. */
export function maxCompromisedOf(threshold: number): number {
  return (threshold - 1) / 2;
}

/** The excluded parties of each subset key, in lexicographic order. */
export function excludedSets(maxStolen: number, parties: number): number[][] {
  // Each signature needs this list several times, and `subsets` takes ten times as long.
  if (maxStolen === 0) return [[]];
  const sets = [];
  for (const start of excludedSets(maxStolen - 1, parties)) {
    for (let party = (start.at(-1) ?? 0) + 1; party <= parties; party++)
      sets.push([...start, party]);
  }
  return sets;
}

/**
 * X ‖ X_1 ‖ … ‖ X_n ‖ a commitment to each subset key.
 * @throws HsmError `ERR_INVALID_MESSAGE` for an invalid record
 */
export function parseEcdsaGroup(
  curve: EcdsaCurve,
  bytes: Uint8Array,
  threshold: number,
  parties: number,
): EcdsaGroup {
  const outOfRange = (name: string): HsmError =>
    new HsmError("ERR_INVALID_MESSAGE", `${curve.name} key: ${name} out of range`);
  if (!isEcdsaThreshold(threshold, parties)) throw outOfRange("threshold or number of parties");
  const maxStolen = maxCompromisedOf(threshold);
  const keys = excludedSets(maxStolen, parties).length;
  const end = curve.pointLength * (parties + 1);
  if (bytes.length !== end + commitmentLength * keys) throw outOfRange("length");
  const own = Uint8Array.from(bytes);
  const points = splitBytes(own.subarray(0, end), curve.pointLength);
  const invalid = points.findIndex((point) => parsePoint(curve, point) === undefined);
  if (invalid >= 0) throw outOfRange(invalid === 0 ? "public key" : `key of party ${invalid}`);
  return Object.freeze({
    curve,
    threshold,
    parties,
    maxStolen,
    publicKey: own.subarray(0, curve.pointLength),
    partyKeys: Object.freeze(points.slice(1)),
    commitments: splitBytes(own.subarray(end), commitmentLength),
    bytes: own,
    hash: framedHash([Uint8Array.of(threshold, parties), own]),
  });
}

/** Whether the parties' keys are of one polynomial of degree t that gives the public key at 0. */
export function isEcdsaGroupSound({ curve, publicKey, partyKeys, maxStolen }: EcdsaGroup): boolean {
  const published = partyKeys.map((points, i) => ({ party: i + 1, points }));
  return isCommonPoint(curve, publicKey, published, maxStolen);
}
