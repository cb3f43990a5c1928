/**
 * @module Tags prove that a party's round messages come from a holder of its share. Each depends on all subset keys that
 * its sender and its receiver both hold, and t other parties lack one of those. Without tags, an attacker who can impersonate
 * enough parties makes a signer answer with a false r, which reveals the key (docs/security/ecdsa-argument.md).
 */
import { hash, timingSafeEqual } from "node:crypto";
import { concatBytes } from "../math/bytes.js";
import type { EcdsaCurve } from "./curves.js";
import { arithmeticOf } from "./native.js";
import type { EcdsaShare } from "./share.js";

export const tagLength = 16;
const macLength = 32;

/** The tags of one party, among the parties of one request. */
export class RoundTags {
  readonly #curve: EcdsaCurve;
  readonly #share: EcdsaShare;
  readonly #parties: readonly number[];
  readonly #excluded: readonly (readonly number[])[];

  constructor(curve: EcdsaCurve, share: EcdsaShare, parties: readonly number[]) {
    this.#curve = curve;
    this.#share = share;
    this.#parties = parties;
    this.#excluded = share.excluded;
  }

  /** Appends a tag for each other party to the first word. Every tag covers all the words. */
  attach(words: readonly Uint8Array[]): Uint8Array[] {
    const sender = this.#share.index;
    const tags = this.#tags(sender, this.#listReceivers(sender), words);
    return words.map((word, i) => (i === 0 ? concatBytes([word, ...tags]) : word));
  }

  /** The words without their tags. Undefined if they are another party's, and its tag for this party is invalid. */
  detach(sender: number, tagged: readonly Uint8Array[]): Uint8Array[] | undefined {
    const own = this.#share.index;
    const receivers = this.#listReceivers(sender);
    const [head = new Uint8Array(), ...rest] = tagged;
    const end = head.length - receivers.length * tagLength;
    if (end < 0) return undefined;
    const words = [head.subarray(0, end), ...rest];
    if (sender === own) return words;
    const at = end + receivers.indexOf(own) * tagLength;
    const [expected = new Uint8Array()] = this.#tags(sender, [own], words);
    const isValid = timingSafeEqual(expected, head.subarray(at, at + tagLength));
    // It would make a forged message valid.
    expected.fill(0);
    return isValid ? words : undefined;
  }

  #listReceivers(sender: number): number[] {
    return this.#parties.filter((party) => party !== sender);
  }

  #tags(sender: number, receivers: readonly number[], words: readonly Uint8Array[]): Uint8Array[] {
    // The words have the inputs' names, which bind the dealing, the request and its parties.
    const digest = hash("sha256", Buffer.concat(words), "buffer");
    // This must not be as long as a context, whose HMAC is the seed of a nonce.
    const label = Buffer.from(`thsm/v1 ${this.#curve.algorithm} round tag`);
    const text = Buffer.concat([label, Uint8Array.of(sender), digest]);
    const { subsetKeys } = this.#share.secrets;
    const macs = arithmeticOf(this.#curve).macs(subsetKeys, this.#excluded.length, text);
    const common = new Uint8Array(macs.length);
    const tags = receivers.map((receiver) => {
      let length = 0;
      for (const [i, parties] of this.#excluded.entries()) {
        if (parties.includes(sender) || parties.includes(receiver)) continue;
        common.set(macs.subarray(i * macLength, (i + 1) * macLength), length);
        length += macLength;
      }
      return hash("sha256", common.subarray(0, length), "buffer").subarray(0, tagLength);
    });
    macs.fill(0);
    common.fill(0);
    return tags;
  }
}
