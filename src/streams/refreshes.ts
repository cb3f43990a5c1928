/**
 * @module What THSM_KEY says of a key whose holders refresh their shares: who deals, to which one-time keys, with which
 * commitments, and the next dealing's record that follows from them. All of it has type names of its own, so that earlier
 * releases skip it.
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

/** The wish for other shares of the dealing that `proposal` names, for the same holders. Its hash names the attempt. */
export class RefreshProposed extends ClientEvent {
  @Equals("refresh-proposed") readonly type = "refresh-proposed";
  /** The parties that deal: k of them, so that one is honest as long as the key is secret. */
  @IsPartyList() readonly dealers!: number[];
  /** Holders end it then. */
  @IsTime() readonly expires!: string;
}

/** Another client of the token can follow, from now on: it asks the holders for the epoch that they have. */
export class RefreshKnown extends ClientEvent {
  @Equals("refresh-known") readonly type = "refresh-known";
}

/** A holder takes part. */
export class RefreshReady extends NodeEvent {
  @Equals("refresh-ready") readonly type = "refresh-ready";
  /** Its one-time X25519 key, for the pieces of all dealers. */
  @IsSealingKey() readonly sealingKey!: string;
}

/** A holder takes no part: that ends the attempt. It always says so, for a copy of it could be ready in its name. */
export class RefreshRefused extends NodeEvent {
  @Equals("refresh-refused") readonly type = "refresh-refused";
  @IsText(400) readonly reason!: string;
}

/** A dealer has drawn its polynomial and sealed its pieces: these are on their way. */
export class RefreshDealt extends NodeEvent {
  @Equals("refresh-dealt") readonly type = "refresh-dealt";
  /** To the polynomial's coefficients, from the first degree on, in bytes of the key's scheme: base64url. */
  @IsList(canonical, 1, maxParties, 683) readonly commitments!: string[];
}

/** Ends it before anything has changed, also when the new shares are there already: those are erased. */
export class RefreshEnded extends ClientEvent {
  @Equals("refresh-ended") readonly type = "refresh-ended";
  @IsText(400) readonly reason!: string;
}

/**
 * The key's next dealing. Everybody can compute its numbers from those before it and from what the dealers have committed
 * to; no holder accepts others.
 */
export class KeyRefreshed extends Proposal {
  @Equals("refreshed") readonly type = "refreshed";
  /** Message hash of the `refresh-proposed` that it fulfils. */
  @IsMessageHash() readonly refresh!: string;
  /** Of RSA keys: the square root of `verificationBase`, by whose powers dealers commit. */
  @MayBeAbsent() @IsNumber() readonly verificationRoot?: string;
}

/** A party's new share is on its disk; what it was made of is gone. */
export class RefreshedAccepted extends PartyEvent {
  @Equals("refreshed-accepted") readonly type = "refreshed-accepted";
}

/** A party cannot make its new share. */
export class RefreshedRejected extends RejectedEvent {
  @Equals("refreshed-rejected") readonly type = "refreshed-rejected";
  /** Dealers whose pieces did not come, or were wrong, as it says: nothing proves which of both lies. */
  @MayBeAbsent() @IsPartyList() readonly missing?: number[];
  @MayBeAbsent() @IsPartyList() readonly wrong?: number[];
}

/** All parties have accepted, and a test signature verified: from here on the new shares sign. */
export class RefreshedActivated extends ClientEvent {
  @Equals("refreshed-activated") readonly type = "refreshed-activated";
  @IsRandomId() readonly session!: string;
  @IsRandomId() readonly rid!: string;
}

/** @see RedealtConfirmed */
export class RefreshedConfirmed extends PartyEvent {
  @Equals("refreshed-confirmed") readonly type = "refreshed-confirmed";
}

/** A node's receipt: its share of a dealing that a refresh has replaced, or that one was to make, is gone. */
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
