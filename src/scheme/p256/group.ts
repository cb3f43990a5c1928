/** @module Encoding and range checks of a P-256 key's public record and key shares. */
import { HsmError } from "../../errors.js";
import { bytesToNumber, concatBytes, framedHash } from "../math/bytes.js";
import { isCommonPoint } from "./common-points.js";
import {
  curveOrder,
  multiplesOfBase,
  numberLength,
  parsePoint,
  type Point,
  pointLength,
} from "./points.js";
import { subsets } from "../rsa/quorum.js";
import { commitmentTo, type SubsetKey, subsetKeyLength } from "./subset-keys.js";

/** The number of subset keys, n choose t, is too large beyond this. */
export const maxP256Parties = 9;
export const commitmentLength = 32;

/** The public values of a dealt P-256 key. */
export interface P256Group {
  /** The number of signers: 2t+1. */
  readonly threshold: number;
  readonly parties: number;
  /** t: the number of compromised parties that the key tolerates. Each subset key excludes t parties. */
  readonly maxStolen: number;
  /** X */
  readonly publicKey: Point;
  /** X_i; party i is at index i−1. */
  readonly partyKeys: readonly Point[];
  /** Commitments to the subset keys, in lexicographic order of the excluded parties. */
  readonly commitments: readonly Uint8Array[];
  /** As in the key's proposal. */
  readonly bytes: Uint8Array;
  /** Hash of the whole record, unique to the dealing. */
  readonly hash: Uint8Array;
}

/** The threshold must be odd, at least 3, and a majority of at most 9 parties. */
export function isP256Threshold(threshold: number, parties: number): boolean {
  return (
    Number.isInteger(parties) &&
    parties <= maxP256Parties &&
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
  const all = Array.from({ length: parties }, (_, i) => i + 1);
  return [...subsets(all, maxStolen)];
}

/**
 * X ‖ X_1 ‖ … ‖ X_n ‖ a commitment to each subset key.
 * @throws HsmError `ERR_INVALID_MESSAGE` for an invalid record
 */
export function parseP256Group(bytes: Uint8Array, threshold: number, parties: number): P256Group {
  check(isP256Threshold(threshold, parties), "threshold or number of parties");
  const maxStolen = maxCompromisedOf(threshold);
  const keys = excludedSets(maxStolen, parties).length;
  const end = pointLength * (parties + 1);
  check(bytes.length === end + commitmentLength * keys, "length");
  const points = Array.from({ length: parties + 1 }, (_, i) => {
    const point = parsePoint(bytes.subarray(i * pointLength, (i + 1) * pointLength));
    if (point === undefined) throw outOfRange(i === 0 ? "public key" : `key of party ${i}`);
    return point;
  });
  const [publicKey, ...partyKeys] = points;
  if (publicKey === undefined) throw outOfRange("public key");
  const own = Uint8Array.from(bytes);
  return Object.freeze({
    threshold,
    parties,
    maxStolen,
    publicKey,
    partyKeys: Object.freeze(partyKeys),
    commitments: Array.from({ length: keys }, (_, i) =>
      own.subarray(end + i * commitmentLength, end + (i + 1) * commitmentLength),
    ),
    bytes: own,
    hash: framedHash([Uint8Array.of(threshold, parties), own]),
  });
}

/** Whether the parties' keys are of one polynomial of degree t that gives the public key at 0. */
export function isP256GroupSound({ publicKey, partyKeys, maxStolen }: P256Group): boolean {
  const published = partyKeys.map((point, i) => ({ party: i + 1, points: [point] }));
  return isCommonPoint(publicKey, published, maxStolen);
}

/** One party's secrets, held in private fields so that they are never printed. */
export class P256Share {
  readonly index: number;
  readonly #bytes: Uint8Array;
  readonly #subsetKeys: readonly SubsetKey[];
  #erased = false;

  /** Takes over `bytes`, as `serializeP256Share` writes them. */
  constructor(index: number, bytes: Uint8Array, excluded: readonly (readonly number[])[]) {
    this.index = index;
    this.#bytes = bytes;
    const first = magic.length + 1 + numberLength;
    this.#subsetKeys = excluded.map((ofKey, i) => ({
      excluded: ofKey,
      key: bytes.subarray(first + i * subsetKeyLength, first + (i + 1) * subsetKeyLength),
    }));
  }

  /** x_i. @throws HsmError `ERR_KEY_NOT_ACTIVE` after `erase` */
  get secret(): bigint {
    this.#requirePresent();
    const first = magic.length + 1;
    return bytesToNumber(this.#bytes.subarray(first, first + numberLength));
  }

  /**
   * Every subset key that does not exclude this party.
   * @throws as `secret`
   */
  get subsetKeys(): readonly SubsetKey[] {
    this.#requirePresent();
    return this.#subsetKeys;
  }

  /** Overwrites everything. */
  erase(): void {
    this.#bytes.fill(0);
    this.#erased = true;
  }

  #requirePresent(): void {
    if (this.#erased) throw new HsmError("ERR_KEY_NOT_ACTIVE", "key share is erased");
  }
}

/** "THP2" and the version. */
export const magic: Uint8Array = Uint8Array.of(0x54, 0x48, 0x50, 0x32, 1);

/** `"THP2" ‖ version 1 ‖ party (1 byte) ‖ x_i ‖ its subset keys in order`. Secret: to be sealed at once, and overwritten. */
export function serializeP256Share(
  party: number,
  secret: Uint8Array,
  subsetKeys: readonly SubsetKey[],
): Uint8Array {
  const own = subsetKeys.filter(({ excluded }) => !excluded.includes(party));
  return concatBytes([magic, Uint8Array.of(party), secret, ...own.map(({ key }) => key)]);
}

/**
 * Checks ranges only; `fitsRecord` verifies the share.
 * @throws HsmError `ERR_INVALID_KEY_SHARE`
 */
export function parseP256Share(bytes: Uint8Array, group: P256Group): P256Share {
  const index = bytes[magic.length] ?? 0;
  const excluded = excludedSets(group.maxStolen, group.parties).filter((of) => !of.includes(index));
  const length = magic.length + 1 + numberLength + excluded.length * subsetKeyLength;
  const isWellFormed =
    index >= 1 &&
    index <= group.parties &&
    bytes.length === length &&
    magic.every((byte, i) => bytes[i] === byte);
  const share = new P256Share(index, Uint8Array.from(bytes), excluded);
  if (isWellFormed && share.secret > 0n && share.secret < curveOrder) return share;
  share.erase();
  throw new HsmError("ERR_INVALID_KEY_SHARE", "key share does not belong to this P-256 key");
}

/** Whether the share is what the dealer committed to: x_i·G = X_i, and each subset key. */
export function fitsRecord(group: P256Group, share: P256Share): boolean {
  const all = excludedSets(group.maxStolen, group.parties).map(String);
  return (
    hasSecretOf(group, share) &&
    share.subsetKeys.every(({ excluded, key }) => {
      const commitment = group.commitments[all.indexOf(String(excluded))];
      return commitment !== undefined && Buffer.compare(commitmentTo(key), commitment) === 0;
    })
  );
}

/** Whether x_i·G = X_i. */
function hasSecretOf(group: P256Group, { index, secret }: P256Share): boolean {
  const start = index * pointLength;
  const committed = group.bytes.subarray(start, start + pointLength);
  const [own] = multiplesOfBase([secret]);
  return own !== undefined && Buffer.compare(own, committed) === 0;
}

function check(holds: boolean, name: string): void {
  if (!holds) throw outOfRange(name);
}

function outOfRange(name: string): HsmError {
  return new HsmError("ERR_INVALID_MESSAGE", `P-256 key: ${name} out of range`);
}
