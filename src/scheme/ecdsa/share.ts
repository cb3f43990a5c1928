/** @module A party's share of an ECDSA key: `magic ‖ party (1 byte) ‖ x_i ‖ its subset keys in order`. */
import { HsmError } from "../../base/errors.js";
import {
  eraseSecret,
  eraseWhenCollected,
  holdSecret,
  joinSecrets,
  type Secret,
} from "../../base/native/secrets.js";
import { isLogarithm, isZero } from "../elliptic/group.js";
import { concatBytes } from "../math/bytes.js";
import type { EcdsaCurve } from "./curves.js";
import { type EcdsaGroup, excludedSets } from "./group.js";
import { arithmeticOf } from "./native.js";
import { commitmentLabel, type SubsetKey, subsetKeyLength } from "./subset-keys.js";

interface EcdsaSecrets {
  /** x_i */
  readonly scalar: Secret;
  /** Every subset key that does not exclude this party. */
  readonly subsetKeys: Secret;
}

/** The secrets are in a private field, so that they are never printed. */
export class EcdsaShare {
  readonly index: number;
  readonly #group: EcdsaGroup;
  readonly #commitments: Uint8Array;
  #secrets: EcdsaSecrets | undefined;

  /** Takes over the secrets. */
  constructor(group: EcdsaGroup, index: number, secrets: EcdsaSecrets) {
    const sets = excludedSets(group.maxStolen, group.parties);
    const isHeld = (_: unknown, i: number): boolean => sets[i]?.includes(index) === false;
    this.index = index;
    this.#group = group;
    this.#commitments = concatBytes(group.commitments.filter(isHeld));
    this.#secrets = secrets;
    eraseWhenCollected(this, secrets.scalar);
    eraseWhenCollected(this, secrets.subsetKeys);
  }

  /** The parties that each subset key excludes. A stored list could have a flipped bit, which no check would find. */
  get excluded(): number[][] {
    const { maxStolen, parties } = this.#group;
    return excludedSets(maxStolen, parties).filter((set) => !set.includes(this.index));
  }

  /** @throws HsmError `ERR_KEY_NOT_ACTIVE` after `erase` */
  get secrets(): EcdsaSecrets {
    if (this.#secrets !== undefined) return this.#secrets;
    throw new HsmError("ERR_KEY_NOT_ACTIVE", "key share is erased");
  }

  /** Whether the share is what the dealer committed to: x_i·G = X_i, and each subset key. */
  fitsRecord(): boolean {
    const arithmetic = arithmeticOf(this.#group.curve);
    const { scalar, subsetKeys } = this.secrets;
    const label = commitmentLabel(this.#group.curve);
    const commitments = arithmetic.macs(subsetKeys, this.excluded.length, label);
    return (
      isLogarithm(arithmetic, scalar, this.#group.partyKeys[this.index - 1]) &&
      Buffer.compare(commitments, this.#commitments) === 0
    );
  }

  erase(): void {
    if (this.#secrets === undefined) return;
    eraseSecret(this.#secrets.scalar);
    eraseSecret(this.#secrets.subsetKeys);
    this.#secrets = undefined;
  }
}

/** The result is secret: encrypt it at once, and overwrite it. */
export function serializeEcdsaShare(
  { magic }: EcdsaCurve,
  party: number,
  scalar: Uint8Array,
  subsetKeys: readonly SubsetKey[],
): Uint8Array {
  const own = subsetKeys.filter(({ excluded }) => !excluded.includes(party));
  return joinSecrets([magic, Uint8Array.of(party), scalar, ...own.map(({ key }) => key)]);
}

/**
 * Copies the secrets into locked memory. It checks ranges only; `fitsRecord` verifies the share.
 * @throws HsmError `ERR_INVALID_KEY_SHARE`
 */
export function parseEcdsaShare(bytes: Uint8Array, group: EcdsaGroup): EcdsaShare {
  const { magic, numberLength, name } = group.curve;
  const index = bytes[magic.length] ?? 0;
  const held = excludedSets(group.maxStolen, group.parties).filter((of) => !of.includes(index));
  const end = magic.length + 1 + numberLength;
  const scalar = bytes.subarray(magic.length + 1, end);
  const keys = bytes.subarray(end);
  const isWellFormed =
    index >= 1 &&
    index <= group.parties &&
    keys.length === held.length * subsetKeyLength &&
    magic.every((byte, i) => bytes[i] === byte);
  if (!isWellFormed || !arithmeticOf(group.curve).isReduced(scalar) || isZero(scalar)) {
    throw new HsmError("ERR_INVALID_KEY_SHARE", `key share does not belong to this ${name} key`);
  }
  return new EcdsaShare(group, index, { scalar: holdSecret(scalar), subsetKeys: holdSecret(keys) });
}
