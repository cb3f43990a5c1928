/**
 * @module A party's secret s_i: a wrapper that cannot be printed, its encoding, and its check against the
 * public record (Shoup 2000, section 3: v_i = v^{s_i}).
 */
import { HsmError } from "../../base/errors.js";
import { bytesToNumber, concatBytes, numberToBytes } from "../math/bytes.js";
import { isParty, verificationKey } from "./group-key.js";
import { Exponentiator } from "../math/modexp.js";
import { secretLength, secretLimit } from "./sharing.js";
import type { GroupKey } from "../types.js";

const redacted = "[redacted]";

/**
 * Party `index`'s key share. Secret: belongs to that party alone. JSON, `String`, `console.log` and
 * structured cloning show the index only.
 */
export class KeyShare {
  /** 1 … n */
  readonly index: number;
  readonly #secret: Uint8Array;
  #erased = false;

  /** Takes over `secret`, big-endian bytes of s_i, and overwrites them in `erase`. */
  constructor(index: number, secret: Uint8Array) {
    this.index = index;
    this.#secret = secret;
  }

  /**
   * s_i, 0 < s_i < `secretLimit`. Do not keep it: a bigint cannot be overwritten.
   * @throws HsmError `ERR_KEY_NOT_ACTIVE` after `erase`.
   */
  get secret(): bigint {
    if (this.#erased) throw new HsmError("ERR_KEY_NOT_ACTIVE", "key share is erased");
    return bytesToNumber(this.#secret);
  }

  /** Overwrites the secret. Copies that the garbage collector made meanwhile are out of reach. */
  erase(): void {
    this.#secret.fill(0);
    this.#erased = true;
  }

  toJSON(): { index: number; secret: string } {
    return { index: this.index, secret: redacted };
  }

  toString(): string {
    return `KeyShare(${this.index}, ${redacted})`;
  }

  static {
    // A computed method name would need its type inferred, which `isolatedDeclarations` forbids.
    Object.defineProperty(KeyShare.prototype, Symbol.for("nodejs.util.inspect.custom"), {
      value(this: KeyShare): string {
        return this.toString();
      },
    });
  }
}

/** Whether the share is what the dealer committed to: v^{s_i} = v_i. */
export function verifyKeyShare(group: GroupKey, share: KeyShare): boolean {
  if (!isParty(group, share.index)) return false;
  const exponentiator = new Exponentiator(group.modulus).setExponent(share.secret);
  const committed = exponentiator.power(group.verificationBase);
  exponentiator.erase();
  return committed === verificationKey(group, share.index);
}

/** "THKS" and the version. */
const magic = Uint8Array.of(0x54, 0x48, 0x4b, 0x53, 1);

/**
 * `"THKS" ‖ version 1 ‖ index (1 byte) ‖ L (2) ‖ s_i (L bytes)`, where L is the length of N, or over the integers that
 * of the longest s_i.
 * Secret: to be encrypted at once, and overwritten.
 */
export function serializeKeyShare(share: KeyShare, group: GroupKey): Uint8Array {
  const secret = numberToBytes(share.secret, secretLength(group));
  const bytes = concatBytes([header(share.index, group), secret]);
  secret.fill(0);
  return bytes;
}

/**
 * Parses exactly what `serializeKeyShare` writes for this group. Checks ranges only; `verifyKeyShare` verifies
 * the share.
 * @throws HsmError `ERR_INVALID_KEY_SHARE`
 */
export function parseKeyShare(bytes: Uint8Array, group: GroupKey): KeyShare {
  const index = bytes[magic.length] ?? 0;
  check(isParty(group, index), "party");
  const expected = header(index, group);
  check(bytes.length === expected.length + secretLength(group), "length");
  check(Buffer.compare(bytes.subarray(0, expected.length), expected) === 0, "header");
  const secret = Uint8Array.from(bytes.subarray(expected.length));
  const value = bytesToNumber(secret);
  check(value > 0n && value < secretLimit(group), "secret");
  return new KeyShare(index, secret);
}

function header(index: number, group: GroupKey): Uint8Array {
  return concatBytes([magic, Uint8Array.of(index), numberToBytes(BigInt(secretLength(group)), 2)]);
}

function check(holds: boolean, name: string): void {
  if (!holds) throw new HsmError("ERR_INVALID_KEY_SHARE", `key share: ${name} out of range`);
}
