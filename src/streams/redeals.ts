/**
 * @module What THSM_KEY says of a key that is dealt anew: the wish, with its holders' approvals, and the next dealing.
 * All of it has type names of its own, so that 0.1.0 skips it.
 */
import { custodianKey } from "../identity/custodian.js";
import { IsCustodianKeys, IsCustodianNames, IsOpening } from "./backups.js";
import {
  IsAbsentUnless,
  IsList,
  IsMessageHash,
  IsNameList,
  IsParty,
  IsRandomId,
  IsText,
  IsTime,
  IsX25519Key,
  MayBeAbsent,
} from "./fields.js";
import { maxParties } from "../util/threshold.js";
import { Equals, Matches } from "../validation/validators.js";
import {
  ClientEvent,
  NodeEvent,
  PartyEvent,
  Proposal,
  ReadyEvent,
  RejectedEvent,
} from "./key-event.js";

/**
 * The wish to deal a key anew, to these nodes. Its hash names it: who approves it approves all that stands here. `proposal`
 * is the dealing whose holders are asked for their shares.
 */
class Wish extends ClientEvent {
  /** How many nodes sign from then on. */
  @IsParty() readonly threshold!: number;
  /** Node names; party i is the i-th. */
  @IsNameList() readonly parties!: string[];
  /** Their identity keys, in the same order: a name alone could become another machine's. */
  @IsList(/^[A-Za-z0-9_-]{43}$/, 1, maxParties, 43) readonly identities!: string[];
  /** Holders that are gone with their shares: nobody waits until they have erased them. */
  @MayBeAbsent() @IsNameList() readonly lost?: string[];
  @IsText(400) readonly reason!: string;
  /** The one-time X25519 key of the process that deals: shares are sealed to it. */
  @IsX25519Key() readonly sealingKey!: string;
  /** From then on nobody approves it, and no share is given out for it. */
  @IsTime() readonly expires!: string;
}

export class RedealProposed extends Wish {
  @Equals("redeal-proposed") readonly type = "redeal-proposed";
}

/** A request that gives custodians a backup, restores the key from one, or changes the key's clients. */
export class RedealWished extends Wish {
  @Equals("redeal-wished") readonly type = "redeal-wished";
  /** Who shall be able to open the key, and how many together: all holders have to approve that. */
  @IsAbsentUnless("custodianKeys") @IsCustodianNames() readonly custodians?: string[];
  /** Their public keys, in the same order. */
  @IsAbsentUnless("opening") @IsCustodianKeys() readonly custodianKeys?: string[];
  @IsAbsentUnless("custodians") @IsOpening() readonly opening?: number;
  /** The clients that may sign from then on. All holders must approve that. Release 0.2.0 refuses the field. */
  @MayBeAbsent() @IsNameList() readonly clients?: string[];
  /** SHA-256 of the backup that the key comes out of: its custodians are asked instead of the holders. */
  @MayBeAbsent() @IsMessageHash() readonly restores?: string;
}

/** A custodian has given his part of the backup, and signed the wish's hash. The client has it from him. */
export class RedealVouched extends ClientEvent {
  @Equals("redeal-vouched") readonly type = "redeal-vouched";
  /** His public keys. */
  @Matches(custodianKey) readonly custodian!: string;
  @Matches(/^[A-Za-z0-9_-]{85}[AQgw]$/) readonly signature!: string;
}

/** Another client of the token knows what is coming, and will ask the new holders. */
export class RedealKnown extends ClientEvent {
  @Equals("redeal-known") readonly type = "redeal-known";
}

/** A node that it concerns knows it, and can do its part. */
export class RedealSeen extends NodeEvent {
  @Equals("redeal-seen") readonly type = "redeal-seen";
}

/** The operator of a holder has approved it, on that node's own console. */
export class RedealApproved extends NodeEvent {
  @Equals("redeal-approved") readonly type = "redeal-approved";
}

/** The operator of a holder has refused it: that ends it. */
export class RedealVetoed extends NodeEvent {
  @Equals("redeal-vetoed") readonly type = "redeal-vetoed";
}

/** A holder is about to give its share to the process that deals: it does when this is on record, and in time. */
export class RedealReleased extends NodeEvent {
  @Equals("redeal-released") readonly type = "redeal-released";
}

/** Ends it before anything has changed, also when shares are dealt already: those are erased. */
export class RedealEnded extends ClientEvent {
  @Equals("redeal-ended") readonly type = "redeal-ended";
  @IsText(400) readonly reason!: string;
}

/** The key's next dealing: the same public key and policy, other shares. */
export class KeyRedealt extends Proposal {
  @Equals("redealt") readonly type = "redealt";
  /** Message hash of the `redeal-proposed` that it fulfils. */
  @IsMessageHash() readonly redeal!: string;
}

/** @see KeyReady */
export class RedealtReady extends ReadyEvent {
  @Equals("redealt-ready") readonly type = "redealt-ready";
}

/** @see KeyAccepted */
export class RedealtAccepted extends PartyEvent {
  @Equals("redealt-accepted") readonly type = "redealt-accepted";
}

/** @see KeyRejected */
export class RedealtRejected extends RejectedEvent {
  @Equals("redealt-rejected") readonly type = "redealt-rejected";
}

/** All its parties have accepted, and a test signature verified: from here on these nodes sign. */
export class RedealtActivated extends ClientEvent {
  @Equals("redealt-activated") readonly type = "redealt-activated";
  @IsRandomId() readonly session!: string;
  @IsRandomId() readonly rid!: string;
}

/** A party knows that the dealing is active, and has its share from its disk: the one before is needed no more. */
export class RedealtConfirmed extends PartyEvent {
  @Equals("redealt-confirmed") readonly type = "redealt-confirmed";
}

/** A node's receipt: its share of a dealing that a later one has replaced, or that was given up, is gone. */
export class RedealtErased extends PartyEvent {
  @Equals("redealt-erased") readonly type = "redealt-erased";
}

export type RedealEvent =
  | RedealProposed
  | RedealWished
  | RedealVouched
  | RedealKnown
  | RedealSeen
  | RedealApproved
  | RedealVetoed
  | RedealReleased
  | RedealEnded
  | KeyRedealt
  | RedealtReady
  | RedealtAccepted
  | RedealtRejected
  | RedealtActivated
  | RedealtConfirmed
  | RedealtErased;

export const redealEvents: {
  readonly [T in RedealEvent["type"]]: new () => Extract<RedealEvent, { type: T }>;
} = {
  "redeal-proposed": RedealProposed,
  "redeal-wished": RedealWished,
  "redeal-vouched": RedealVouched,
  "redeal-known": RedealKnown,
  "redeal-seen": RedealSeen,
  "redeal-approved": RedealApproved,
  "redeal-vetoed": RedealVetoed,
  "redeal-released": RedealReleased,
  "redeal-ended": RedealEnded,
  redealt: KeyRedealt,
  "redealt-ready": RedealtReady,
  "redealt-accepted": RedealtAccepted,
  "redealt-rejected": RedealtRejected,
  "redealt-activated": RedealtActivated,
  "redealt-confirmed": RedealtConfirmed,
  "redealt-erased": RedealtErased,
};
