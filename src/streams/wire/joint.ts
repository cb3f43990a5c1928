/** @module The formats of the THSM_KEY events that only joint dealings have. */
import { maxParties } from "../../base/util/threshold.js";
import { Equals, IsIn } from "../../base/validation/validators.js";
import { IsCustodianKeys, IsCustodianNames, IsCustodianThreshold } from "./backups.js";
import {
  canonical,
  IsAbsentUnless,
  IsBytes,
  IsList,
  IsMessageHash,
  IsNameList,
  IsNumber,
  IsPartyList,
  IsReason,
  IsRecipientKey,
  IsTime,
  MayBeAbsent,
} from "./fields.js";
import { ClientEvent, NodeEvent, PartyEvent, Proposal } from "./key-event.js";

const purposes = ["generation", "redeal", "refresh"] as const;
/** What a dealing is for. A joint redeal is called a resharing. */
export type JointPurpose = (typeof purposes)[number];

const maxProofBytes = 2048;
/** An ECDSA key of nine nodes has 126 subset keys. */
const maxSubsetKeys = 126;
export const maxListedDealings = 64;

/**
 * Starts one attempt. `proposal` is the dealing to start from or, in a generation, the key's `proposed` event. Only a
 * generation names its custodians here; those of a resharing are in its approved request.
 */
export class JointProposed extends ClientEvent {
  @Equals("joint-proposed") readonly type = "joint-proposed";
  /** Parties of `proposal`. In a generation they are also the receivers. */
  @IsPartyList() readonly dealers!: number[];
  /** Hash of the `reshare-proposed` event that the attempt fulfils. */
  @MayBeAbsent() @IsMessageHash() readonly redeal?: string;
  /** Id of the key's guard. The dealers check it, so a new holder can trust it. */
  @MayBeAbsent() @IsMessageHash() readonly guard?: string;
  @IsAbsentUnless("custodianKeys") @IsCustodianNames() readonly custodians?: string[];
  @IsAbsentUnless("opening") @IsCustodianKeys() readonly custodianKeys?: string[];
  @IsAbsentUnless("custodians") @IsCustodianThreshold() readonly opening?: number;
  /** The participants end the attempt at this time. */
  @IsTime() readonly expires!: string;
}

/** A receiver takes part. */
export class JointReady extends NodeEvent {
  /** Its one-time X25519 key, for all sub-shares. */
  @IsRecipientKey() readonly sealingKey!: string;
  /** For ECDSA: commitments to the subset keys that it leads. */
  @IsList(canonical, 0, maxSubsetKeys, 43) readonly subsetKeys!: string[];
  /** In a generation: the hash of its commitments, so that it cannot choose them after seeing the others'. */
  @MayBeAbsent() @IsMessageHash() readonly commitmentHash?: string;
  /** From a holder: a proof of its present share, so that a copy of its identity key cannot obtain the next one. */
  @MayBeAbsent() @IsBytes(maxProofBytes) readonly proof?: string;
}

/** A dealer has chosen its polynomial, and is sending the encrypted sub-shares. */
export class JointDealt extends NodeEvent {
  /** Hash of the attempt and of all its `joint-ready` events. */
  @IsMessageHash() readonly view!: string;
  @IsList(canonical, 1, maxParties, 683) readonly commitments!: string[];
  @IsBytes(maxProofBytes) readonly proof!: string;
}

/** A participant ends the attempt. */
export class JointRefused extends NodeEvent {
  @IsReason() readonly reason!: string;
  /** Nothing proves which side is at fault. */
  @MayBeAbsent() @IsNameList() readonly blames?: string[];
}

/** The new dealing. Anyone can compute its public values from the commitments, and receivers reject any others. */
export class JointRecorded extends Proposal {
  @Equals("joint-recorded") readonly type = "joint-recorded";
  @IsIn(purposes) readonly purpose!: JointPurpose;
  /** Hash of the `joint-proposed` event. */
  @IsMessageHash() readonly joint!: string;
  /** Hash of all `joint-dealt` events. */
  @IsMessageHash() readonly transcript!: string;
  @MayBeAbsent() @IsNumber() readonly verificationRoot?: string;
}

export class JointAccepted extends PartyEvent {
  /** SHA-256 of the party's share as it is encrypted to the custodians. */
  @MayBeAbsent() @IsMessageHash() readonly envelope?: string;
}

/** A party proves that it has its share. */
export class JointConfirmed extends PartyEvent {
  @IsBytes(maxProofBytes) readonly proof!: string;
}

export class JointErased extends PartyEvent {
  /** The key's dealings after epoch 0 of which the node still has a share. Empty if it never saw this later dealing activated. */
  @IsList(/^[0-9a-f]{64}$/, 0, maxListedDealings, 64) readonly holds!: string[];
}
