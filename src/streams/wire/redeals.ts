/** @module The formats of the THSM_KEY events that only redeals and restores have. */
import { custodianKey } from "../../identity/custodian.js";
import { IsCustodianKeys, IsCustodianNames, IsCustodianThreshold } from "./backups.js";
import {
  IsAbsentUnless,
  IsList,
  IsMessageHash,
  IsNameList,
  IsParty,
  IsReason,
  IsTime,
  IsX25519Key,
  MayBeAbsent,
} from "./fields.js";
import { maxParties } from "../../base/util/threshold.js";
import { Equals, Matches } from "../../base/validation/validators.js";
import { ClientEvent, Proposal } from "./key-event.js";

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
  @IsReason() readonly reason!: string;
  /** After this time, no holder approves the request or releases a share for it. */
  @IsTime() readonly expires!: string;
}

export class RedealProposed extends RedealRequestEvent {
  @Equals("redeal-proposed") readonly type = "redeal-proposed";
  /** The dealer's one-time X25519 key, to which the shares are encrypted. */
  @IsX25519Key() readonly sealingKey!: string;
}

/** A request that may give custodians a backup, or change the key's clients. */
class RequestWithOptions extends RedealRequestEvent {
  /** The custodians who can recover the key. All holders must approve them and their threshold. */
  @IsAbsentUnless("custodianKeys") @IsCustodianNames() readonly custodians?: string[];
  /** Their public keys, in the same order. */
  @IsAbsentUnless("opening") @IsCustodianKeys() readonly custodianKeys?: string[];
  /** The custodian threshold m. */
  @IsAbsentUnless("custodians") @IsCustodianThreshold() readonly opening?: number;
  /** The clients that may sign from then on. All holders must approve that. */
  @MayBeAbsent() @IsNameList() readonly clients?: string[];
}

export class ReshareProposed extends RequestWithOptions {
  @Equals("reshare-proposed") readonly type = "reshare-proposed";
  /** Parties that never had a share of the present dealing, or have lost it. */
  @MayBeAbsent() @IsNameList() readonly absent?: string[];
  /** All holders that are not lost, if they are fewer than k. They all approve and deal. */
  @MayBeAbsent() @IsNameList() readonly survivors?: string[];
}

export class RedealWished extends RequestWithOptions {
  @Equals("redeal-wished") readonly type = "redeal-wished";
  @IsX25519Key() readonly sealingKey!: string;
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

/** The key's next dealing, with the same public key and policy but new shares. */
export class KeyRedealt extends Proposal {
  @Equals("redealt") readonly type = "redealt";
  /** Message hash of the `redeal-proposed` that it fulfils. */
  @IsMessageHash() readonly redeal!: string;
}
