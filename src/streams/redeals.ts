/**
 * @module The THSM_KEY events of a redeal: the request, the holders' approvals, and the next dealing. They have
 * their own type names, so that release 0.1.0 skips them.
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
 * A request to redeal a key to these nodes. An approval names the request's hash, and so covers every field.
 * `proposal` is the dealing whose holders are asked for their shares.
 */
class RedealRequestEvent extends ClientEvent {
  /** The new threshold. */
  @IsParty() readonly threshold!: number;
  /** Node names; party i is the i-th. */
  @IsNameList() readonly parties!: string[];
  /** Their identity keys, in the same order. A name alone could be reassigned to another machine. */
  @IsList(/^[A-Za-z0-9_-]{43}$/, 1, maxParties, 43) readonly identities!: string[];
  /** Holders that are permanently gone. The redeal does not wait for them to erase their shares. */
  @MayBeAbsent() @IsNameList() readonly lost?: string[];
  @IsText(400) readonly reason!: string;
  /** The dealer's one-time X25519 key, to which the shares are sealed. */
  @IsX25519Key() readonly sealingKey!: string;
  /** After this time, no holder approves the request or releases a share for it. */
  @IsTime() readonly expires!: string;
}

export class RedealProposed extends RedealRequestEvent {
  @Equals("redeal-proposed") readonly type = "redeal-proposed";
}

/** A request that gives custodians a backup, restores the key from one, or changes the key's clients. */
export class RedealWished extends RedealRequestEvent {
  @Equals("redeal-wished") readonly type = "redeal-wished";
  /** The custodians who can recover the key. All holders must approve them and their threshold. */
  @IsAbsentUnless("custodianKeys") @IsCustodianNames() readonly custodians?: string[];
  /** Their public keys, in the same order. */
  @IsAbsentUnless("opening") @IsCustodianKeys() readonly custodianKeys?: string[];
  @IsAbsentUnless("custodians") @IsOpening() readonly opening?: number;
  /** The clients that may sign from then on. All holders must approve that. Release 0.2.0 refuses the field. */
  @MayBeAbsent() @IsNameList() readonly clients?: string[];
  /** SHA-256 of the backup to restore from. Its custodians are asked instead of the holders. */
  @MayBeAbsent() @IsMessageHash() readonly restores?: string;
}

/**
 * A custodian has released their part of the backup and signed the request's hash. The client relays the
 * signature.
 */
export class RedealVouched extends ClientEvent {
  @Equals("redeal-vouched") readonly type = "redeal-vouched";
  /** The custodian's public keys. */
  @Matches(custodianKey) readonly custodian!: string;
  @Matches(/^[A-Za-z0-9_-]{85}[AQgw]$/) readonly signature!: string;
}

/** Another client of the token has seen the request, and will use the new holders. */
export class RedealKnown extends ClientEvent {
  @Equals("redeal-known") readonly type = "redeal-known";
}

/** An affected node has seen the request, and can take part. */
export class RedealSeen extends NodeEvent {
  @Equals("redeal-seen") readonly type = "redeal-seen";
}

/** A holder's administrator has approved the request on that node's console. */
export class RedealApproved extends NodeEvent {
  @Equals("redeal-approved") readonly type = "redeal-approved";
}

/** A holder's administrator has rejected the request, which ends it. */
export class RedealVetoed extends NodeEvent {
  @Equals("redeal-vetoed") readonly type = "redeal-vetoed";
}

/** A holder will send its share to the dealer once this event is recorded, unless the request has expired. */
export class RedealReleased extends NodeEvent {
  @Equals("redeal-released") readonly type = "redeal-released";
}

/** Cancels the redeal before activation. Any shares that were already dealt are erased. */
export class RedealEnded extends ClientEvent {
  @Equals("redeal-ended") readonly type = "redeal-ended";
  @IsText(400) readonly reason!: string;
}

/** The key's next dealing, with the same public key and policy but new shares. */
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

/** All parties have accepted, and a test signature has verified. The new holders sign from now on. */
export class RedealtActivated extends ClientEvent {
  @Equals("redealt-activated") readonly type = "redealt-activated";
  @IsRandomId() readonly session!: string;
  @IsRandomId() readonly rid!: string;
}

/**
 * A party has seen the activation and read its share back from disk, so it no longer needs the previous
 * dealing.
 */
export class RedealtConfirmed extends PartyEvent {
  @Equals("redealt-confirmed") readonly type = "redealt-confirmed";
}

/** A node's receipt: it has erased its share of a replaced or abandoned dealing. */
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
