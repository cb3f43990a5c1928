/**
 * @module Deals an ECDSA key: Shamir shares of the private key, and the subset keys from which nonces are
 * derived.
 */
import { randomBytes } from "node:crypto";
import { concatBytes, numberToBytes, randomBelow } from "../math/bytes.js";
import {
  isEcdsaThreshold,
  maxCompromisedOf,
  type EcdsaGroup,
  parseEcdsaGroup,
  excludedSets,
} from "./group.js";
import type { EcdsaCurve } from "./curves.js";
import { multiplesOfBase } from "./points.js";
import { serializeEcdsaShare } from "./share.js";
import { evaluate, randomPolynomial } from "../math/polynomial.js";
import { commitmentTo, subsetKeyLength } from "./subset-keys.js";
import type { RandomSource } from "../types.js";

interface EcdsaDealOptions {
  readonly parties: number;
  /** 2t+1: the number of signers. */
  readonly threshold: number;
  readonly random?: RandomSource;
  /** An existing private key, in 1 … q−1. */
  readonly secret?: bigint;
}

export interface DealtEcdsaKey {
  readonly group: EcdsaGroup;
  /** Party i's secrets are at index i−1, in bytes: to be encrypted and erased. */
  readonly shares: readonly Uint8Array[];
}

/**
 * Always generates fresh subset keys.
 * @throws RangeError for an unsupported threshold or an invalid private key
 */
export function dealEcdsaKey(
  curve: EcdsaCurve,
  {
    parties,
    threshold,
    random = randomBytes,
    secret = randomBelow(curve.order, random),
  }: EcdsaDealOptions,
): DealtEcdsaKey {
  if (!isEcdsaThreshold(threshold, parties)) {
    throw new RangeError(
      `${curve.name} keys do not support a threshold of ${threshold} of ${parties}`,
    );
  }
  if (secret <= 0n || secret >= curve.order)
    throw new RangeError(`not a valid ${curve.name} private key`);
  const maxStolen = maxCompromisedOf(threshold);
  const polynomial = randomPolynomial(secret, maxStolen + 1, curve.order, random);
  const values = Array.from({ length: parties }, (_, i) =>
    evaluate(polynomial, i + 1, curve.order),
  );
  const subsetKeys = excludedSets(maxStolen, parties).map((excluded) => ({
    excluded,
    key: Uint8Array.from(random(subsetKeyLength)),
  }));
  const record = concatBytes([
    ...multiplesOfBase(curve, [secret, ...values]),
    ...subsetKeys.map(({ key }) => commitmentTo(curve, key)),
  ]);
  const shares = values.map((value, i) => {
    const bytes = numberToBytes(value, curve.numberLength);
    const share = serializeEcdsaShare(curve, i + 1, bytes, subsetKeys);
    bytes.fill(0);
    return share;
  });
  for (const { key } of subsetKeys) key.fill(0);
  return { group: parseEcdsaGroup(curve, record, threshold, parties), shares };
}
