/**
 * @module Computes signature shares and their proofs from one RSA key share. Keeps the secret exponent in
 * erasable memory.
 */
import { HsmError } from "../../base/errors.js";
import { hedgedRandom } from "../../base/native/hedged-random.js";
import { numberToBytes } from "../math/bytes.js";
import { isParty } from "./group-key.js";
import type { KeyShare } from "./key-share.js";
import { Exponentiator } from "../math/modexp.js";
import { factorial } from "../math/polynomial.js";
import { proveShare } from "./proof.js";
import { smallerOf, messageRepresentatives } from "./share.js";
import type { GroupKey, ProofContext, RandomSource } from "../types.js";

/** The caller still owns the key share, and must not erase it while the signer is in use. */
export class ShareSigner {
  readonly #group: GroupKey;
  readonly #share: KeyShare;
  readonly #exponentiator: Exponentiator;
  #erased = false;

  /** @throws RangeError when the share is of no party of the group. */
  constructor(group: GroupKey, share: KeyShare) {
    if (!isParty(group, share.index))
      throw new RangeError("key share does not belong to this group");
    this.#group = group;
    this.#share = share;
    const exponent = 2n * factorial(group.parties) * share.secret;
    this.#exponentiator = new Exponentiator(group.modulus).setExponent(exponent);
  }

  /**
   * The party's signature share in bytes, as long as the modulus. Deterministic. Public.
   * @throws HsmError `ERR_INVALID_ARGUMENT` for an encoded message out of range,
   * `ERR_KEY_NOT_ACTIVE` after `erase`.
   */
  sign(encodedMessage: Uint8Array): Uint8Array {
    const [share = new Uint8Array()] = this.signAll([encodedMessage]);
    return share;
  }

  /** `sign` for each message. If one is invalid, none is signed. */
  signAll(encodedMessages: readonly Uint8Array[]): Uint8Array[] {
    return this.#values(encodedMessages).map((value) =>
      numberToBytes(value, this.#group.modulusLength),
    );
  }

  /**
   * A proof that `sign(encodedMessage)` is right, in bytes. Public. Costs about five shares.
   * Two proofs with one nonce reveal the key share.
   * @throws HsmError as `sign`.
   */
  prove(
    encodedMessage: Uint8Array,
    context: ProofContext,
    random: RandomSource = hedgedRandom(
      Buffer.from(`${context.keyId} ${context.epoch}`),
      encodedMessage,
    ),
  ): Uint8Array {
    const [value = 0n] = this.#values([encodedMessage]);
    const share = { index: this.#share.index, value };
    return proveShare(this.#group, encodedMessage, share, this.#share, context, random);
  }

  /** Forgets the exponent. The key share is the caller's to erase. */
  erase(): void {
    this.#exponentiator.erase();
    this.#erased = true;
  }

  /**
   * x_i = ±x^{2Δs_i} mod N. Sharing Δ·d instead of d would give the same x_i with an exponent no longer than
   * N, 4 % faster at 2048 bits. But the paper's proof simulates honest parties' x_i from a plain RSA signature
   * and the corrupted parties' s_j. Without Δ the simulator would have to take roots.
   */
  #values(encodedMessages: readonly Uint8Array[]): bigint[] {
    if (this.#erased) throw new HsmError("ERR_KEY_NOT_ACTIVE", "key share is erased");
    return messageRepresentatives(this.#group, encodedMessages).map((x) =>
      smallerOf(this.#group, this.#exponentiator.power(x)),
    );
  }
}
