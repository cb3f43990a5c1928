/**
 * @module Deals a P-256 key: Shamir shares of the private key, and the subset keys from which nonces are
 * derived.
 */
import { randomBytes } from "node:crypto";
import { HsmError } from "../../errors.js";
import { concatBytes, modulo, numberToBytes, randomBelow } from "../math/bytes.js";
import { inverse } from "../math/inverse.js";
import {
  isP256Threshold,
  maxCompromisedOf,
  type P256Group,
  type P256Share,
  parseP256Group,
  serializeP256Share,
  excludedSets,
} from "./group.js";
import { curveOrder, multiplesOfBase, numberLength, pointLength } from "./points.js";
import { evaluate, interpolation, randomPolynomial } from "../math/polynomial.js";
import { commitmentTo, subsetKeyLength } from "./subset-keys.js";
import type { RandomSource } from "../types.js";

export interface P256DealOptions {
  readonly parties: number;
  /** 2t+1: the number of signers. */
  readonly threshold: number;
  readonly random?: RandomSource;
  /** An existing private key, in 1 … q−1. */
  readonly secret?: bigint;
}

export interface DealtP256Key {
  readonly group: P256Group;
  /** Party i's secrets are at index i−1, in bytes: to be sealed and erased. */
  readonly shares: readonly Uint8Array[];
}

/**
 * Always generates fresh subset keys.
 * @throws RangeError for an unsupported threshold or an invalid private key
 */
export function dealP256Key({
  parties,
  threshold,
  random = randomBytes,
  secret = randomBelow(curveOrder, random),
}: P256DealOptions): DealtP256Key {
  if (!isP256Threshold(threshold, parties)) {
    throw new RangeError(`P-256 keys do not support a threshold of ${threshold} of ${parties}`);
  }
  if (secret <= 0n || secret >= curveOrder) throw new RangeError("not a valid P-256 private key");
  const maxStolen = maxCompromisedOf(threshold);
  const polynomial = randomPolynomial(secret, maxStolen + 1, curveOrder, random);
  const values = Array.from({ length: parties }, (_, i) => evaluate(polynomial, i + 1, curveOrder));
  const subsetKeys = excludedSets(maxStolen, parties).map((excluded) => ({
    excluded,
    key: Uint8Array.from(random(subsetKeyLength)),
  }));
  const record = concatBytes([
    ...multiplesOfBase([secret, ...values]),
    ...subsetKeys.map(({ key }) => commitmentTo(key)),
  ]);
  const shares = values.map((value, i) => {
    const bytes = numberToBytes(value, numberLength);
    const share = serializeP256Share(i + 1, bytes, subsetKeys);
    bytes.fill(0);
    return share;
  });
  for (const { key } of subsetKeys) key.fill(0);
  return { group: parseP256Group(record, threshold, parties), shares };
}

/**
 * Reconstructs the private key from k shares. Run it only in a dealer process.
 * @throws HsmError `ERR_INVALID_KEY_SHARE` if the shares do not reconstruct this key
 */
export function recoverP256Key(group: P256Group, shares: readonly P256Share[]): bigint {
  const { denominator, coefficients } = interpolation(
    shares.map(({ index }) => index),
    0,
  );
  const sum = shares.reduce((total, { secret }, i) => total + secret * (coefficients[i] ?? 0n), 0n);
  const secret = modulo(sum * (inverse(denominator, curveOrder) ?? 0n), curveOrder);
  const [point] = secret === 0n ? [] : multiplesOfBase([secret]);
  const publicKey = group.bytes.subarray(0, pointLength);
  if (point !== undefined && Buffer.compare(point, publicKey) === 0) return secret;
  throw new HsmError("ERR_INVALID_KEY_SHARE", "the shares do not reconstruct the key");
}
