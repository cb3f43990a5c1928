/**
 * @module The THSM_KEY events of a refresh: the dealers, the one-time keys, the commitments, and the record of
 * the resulting dealing. They have their own type names, so that earlier releases skip them.
 */
import { maxParties } from "../util/threshold.js";
import { Equals } from "../validation/validators.js";
import {
  canonical,
  IsList,
  IsMessageHash,
  IsNumber,
  IsPartyList,
  IsRandomId,
  IsSealingKey,
  IsText,
  IsTime,
  MayBeAbsent,
} from "./fields.js";
import { ClientEvent, NodeEvent, PartyEvent, Proposal, RejectedEvent } from "./key-event.js";

/** A request to refresh the dealing `proposal` among the same holders. Its hash identifies the attempt. */
export class RefreshProposed extends ClientEvent {
  @Equals("refresh-proposed") readonly type = "refresh-proposed";
  /** The k parties that deal, so that at least one is honest as long as the key is secret. */
  @IsPartyList() readonly dealers!: number[];
  /** The holders end the attempt at this time. */
  @IsTime() readonly expires!: string;
}

/**
 * Another client of the token confirms that it can follow refreshes, and requests the holders' current epoch.
 */
export class RefreshKnown extends ClientEvent {
  @Equals("refresh-known") readonly type = "refresh-known";
}

/** A holder takes part. */
export class RefreshReady extends NodeEvent {
  @Equals("refresh-ready") readonly type = "refresh-ready";
  /** Its one-time X25519 key, for the sub-shares of all dealers. */
  @IsSealingKey() readonly sealingKey!: string;
}

/**
 * A holder declines, which ends the attempt. It always publishes this, because a clone could be ready in its
 * name.
 */
export class RefreshRefused extends NodeEvent {
  @Equals("refresh-refused") readonly type = "refresh-refused";
  @IsText(400) readonly reason!: string;
}

/** A dealer has chosen its polynomial, and is sending the sealed sub-shares. */
export class RefreshDealt extends NodeEvent {
  @Equals("refresh-dealt") readonly type = "refresh-dealt";
  /** Commitments to the coefficients of degree 1 and higher, in the scheme's encoding, base64url. */
  @IsList(canonical, 1, maxParties, 683) readonly commitments!: string[];
}

/** Cancels the refresh before activation. Any new shares are erased. */
export class RefreshEnded extends ClientEvent {
  @Equals("refresh-ended") readonly type = "refresh-ended";
  @IsText(400) readonly reason!: string;
}

/**
 * The key's next dealing. Anyone can compute its public values from the previous ones and the dealers'
 * commitments, and holders reject any other values.
 */
export class KeyRefreshed extends Proposal {
  @Equals("refreshed") readonly type = "refreshed";
  /** Message hash of the `refresh-proposed` that it fulfils. */
  @IsMessageHash() readonly refresh!: string;
  /** For RSA keys: the square root of `verificationBase`, which is the base of the dealers' commitments. */
  @MayBeAbsent() @IsNumber() readonly verificationRoot?: string;
}

/** A party has stored its new share, and discarded the sub-shares. */
export class RefreshedAccepted extends PartyEvent {
  @Equals("refreshed-accepted") readonly type = "refreshed-accepted";
}

/** A party cannot compute its new share. */
export class RefreshedRejected extends RejectedEvent {
  @Equals("refreshed-rejected") readonly type = "refreshed-rejected";
  /**
   * Dealers whose sub-shares the party reports as missing or invalid. Nothing proves which side is at fault.
   */
  @MayBeAbsent() @IsPartyList() readonly missing?: number[];
  @MayBeAbsent() @IsPartyList() readonly wrong?: number[];
}

/** All parties have accepted, and a test signature has verified. The new shares sign from now on. */
export class RefreshedActivated extends ClientEvent {
  @Equals("refreshed-activated") readonly type = "refreshed-activated";
  @IsRandomId() readonly session!: string;
  @IsRandomId() readonly rid!: string;
}

/** @see RedealtConfirmed */
export class RefreshedConfirmed extends PartyEvent {
  @Equals("refreshed-confirmed") readonly type = "refreshed-confirmed";
}

/**
 * A node's receipt: it has erased its share of a dealing that a refresh replaced, or of an abandoned refresh.
 */
export class RefreshedErased extends PartyEvent {
  @Equals("refreshed-erased") readonly type = "refreshed-erased";
}

export type RefreshEvent =
  | RefreshProposed
  | RefreshKnown
  | RefreshReady
  | RefreshRefused
  | RefreshDealt
  | RefreshEnded
  | KeyRefreshed
  | RefreshedAccepted
  | RefreshedRejected
  | RefreshedActivated
  | RefreshedConfirmed
  | RefreshedErased;

export const refreshEvents: {
  readonly [T in RefreshEvent["type"]]: new () => Extract<RefreshEvent, { type: T }>;
} = {
  "refresh-proposed": RefreshProposed,
  "refresh-known": RefreshKnown,
  "refresh-ready": RefreshReady,
  "refresh-refused": RefreshRefused,
  "refresh-dealt": RefreshDealt,
  "refresh-ended": RefreshEnded,
  refreshed: KeyRefreshed,
  "refreshed-accepted": RefreshedAccepted,
  "refreshed-rejected": RefreshedRejected,
  "refreshed-activated": RefreshedActivated,
  "refreshed-confirmed": RefreshedConfirmed,
  "refreshed-erased": RefreshedErased,
};
