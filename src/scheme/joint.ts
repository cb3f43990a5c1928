/**
 * @module The arithmetic of a joint dealing, in which nodes deal to each other and no machine holds the key. Each dealer
 * shares a constant: a random one in a generation, 0 in a refresh, and its weighted share in a resharing.
 */
import type { Contribution, PublicRecord, PartyKey } from "./scheme.js";

/** Who deals what to whom. All lists are party indices, ascending. */
export interface JointPlan {
  /** `redeal` is a resharing. */
  readonly purpose: "generation" | "refresh" | "redeal";
  /** The dealing to start from. Undefined in a generation. */
  readonly base: PartyKey | undefined;
  /** n and k of the new dealing. */
  readonly parties: number;
  readonly threshold: number;
  /** k parties of the base, or at least t+1 in an ECDSA resharing. In a generation, the receivers. */
  readonly dealers: readonly number[];
  /** Parties of the new dealing. Only a generation may leave some out. */
  readonly receivers: readonly number[];
}

export interface JointValues<T> {
  /** The value from each dealer, by its index in `dealers`' numbering. */
  readonly dealt: ReadonlyMap<number, T>;
  /** The value from each receiver that leads subset keys, by its new index. An absent entry counts as empty. */
  readonly led: ReadonlyMap<number, T>;
}

export interface JointContribution extends Contribution {
  /** Proves knowledge of the dealer's base share or, in a generation, of its constant term. */
  prove(context: Uint8Array): Uint8Array;
}

/** The senders whose sub-shares or subset keys do not match their commitments. */
export interface WrongSenders {
  readonly dealers: readonly number[];
  readonly leaders: readonly number[];
}

/** The caller erases every secret that it passes or receives. The `is…` methods give false for malformed bytes. */
export interface JointScheme {
  readonly canGenerate: boolean;
  /** Why the scheme cannot carry out the plan. The other methods need a plan without a fault. */
  fault(plan: JointPlan): string | undefined;
  /** How many more resharings with the same n and k the key allows. Absent if there is no limit. */
  resharingsLeft?(key: PartyKey): number;
  /** Draws the subset keys that this receiver leads. Commitments and pieces are empty if it leads none. */
  lead(plan: JointPlan, party: number): Contribution;
  isLead(plan: JointPlan, party: number, commitments: readonly Uint8Array[]): boolean;
  /** Draws a polynomial. `share` is the dealer's base share, which the result copies until its `erase`. */
  contribute(plan: JointPlan, dealer: number, share?: Uint8Array): Promise<JointContribution>;
  /** Checks the number and range of a dealer's commitments, and its proof. */
  isContribution(
    plan: JointPlan,
    dealer: number,
    dealt: { readonly commitments: readonly Uint8Array[]; readonly proof: Uint8Array },
    context: Uint8Array,
  ): boolean;
  /**
   * Derives the new public record, deterministically.
   * @throws HsmError `ERR_INVALID_MESSAGE` if a commitment is invalid, or a party would have no usable share
   */
  next(plan: JointPlan, commitments: JointValues<readonly Uint8Array[]>): PublicRecord;
  /** Checks every piece against its commitments, and computes a receiver's new share. Only a refresh needs `share`. */
  combine(
    plan: JointPlan,
    party: number,
    commitments: JointValues<readonly Uint8Array[]>,
    pieces: JointValues<Uint8Array>,
    share?: Uint8Array,
  ): Promise<Uint8Array | WrongSenders>;

  /** A Schnorr proof of knowledge of a key share, bound to `context`. At most 2048 bytes. */
  proveShare(key: PartyKey, share: Uint8Array, context: Uint8Array): Promise<Uint8Array>;
  isShareProof(key: PartyKey, party: number, proof: Uint8Array, context: Uint8Array): boolean;

  /** What a backup holds of a key share: at most 2046 bytes, and no subset keys. */
  backupOf(key: PartyKey, share: Uint8Array): Uint8Array;
  isBackupOf(key: PartyKey, party: number, backup: Uint8Array): boolean | Promise<boolean>;
}
