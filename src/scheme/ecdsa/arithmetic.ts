/**
 * @module The arithmetic of threshold ECDSA, on whole batches. Lists of scalars and of points are concatenated. Every
 * build must give the same bytes, because two different answers with one nonce reveal the key.
 */
import type { Secret } from "../../base/native/secrets.js";
import type { SecretArithmetic } from "../elliptic/group.js";

/** Everything from which a party derives its random shares of a batch. */
export interface Derivation {
  readonly party: number;
  readonly subsetKeys: Secret;
  /** The parties that each subset key excludes. */
  readonly excluded: readonly (readonly number[])[];
  readonly context: Uint8Array;
  /** 15 bytes for each input. */
  readonly names: Uint8Array;
}

export interface AnswerInputs {
  /** x_i */
  readonly scalar: Secret;
  /** Each R is this multiple of the shared nonce's point. */
  readonly scale: number;
  readonly messages: Uint8Array;
  /** R for each message. */
  readonly points: Uint8Array;
}

export interface SignedBatch {
  readonly publicKey: Uint8Array;
  readonly messages: Uint8Array;
  /** r ‖ s for each message. */
  readonly signatures: Uint8Array;
}

export interface EcdsaArithmetic extends SecretArithmetic {
  /** HMAC-SHA256 of the text under each of `count` subset keys. */
  macs(subsetKeys: Secret, count: number, text: Uint8Array): Uint8Array;
  /**
   * `points` has each party's points, and each row has a factor for each party. Returns, for each input, the sum that all
   * rows give. It is undefined if they differ, if it is infinity, or if a point is invalid.
   */
  commonSums(
    points: readonly Uint8Array[],
    rows: readonly (readonly number[])[],
  ): (Uint8Array | undefined)[];
  /** Σ factor·point, for public values. Undefined for infinity. @throws RangeError for an invalid point */
  sum(terms: readonly (readonly [factor: bigint, point: Uint8Array])[]): Uint8Array | undefined;
  verify(batch: SignedBatch): boolean[];
  verifyInBackground(batch: SignedBatch): Promise<boolean[]>;
}

/** What only a signer computes. */
export interface SigningArithmetic extends EcdsaArithmetic {
  /** R_i for each input. */
  commit(derivation: Derivation): Uint8Array;
  /** r ‖ w_i ‖ v_i for each input. Undefined if an R is not on the curve. */
  answer(derivation: Derivation, inputs: AnswerInputs): Uint8Array | undefined;
}
