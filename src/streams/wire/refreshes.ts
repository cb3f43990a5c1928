/** @module The formats of the THSM_KEY events that only refreshes have. */
import { maxParties } from "../../base/util/threshold.js";
import { Equals } from "../../base/validation/validators.js";
import {
  canonical,
  IsList,
  IsMessageHash,
  IsNumber,
  IsPartyList,
  IsReason,
  IsRecipientKey,
  IsTime,
  MayBeAbsent,
} from "./fields.js";
import { ClientEvent, NodeEvent, Proposal, RejectedEvent } from "./key-event.js";

/** A request to refresh the dealing `proposal` among the same holders. Its hash identifies the attempt. */
export class RefreshProposed extends ClientEvent {
  @Equals("refresh-proposed") readonly type = "refresh-proposed";
  /** The k parties that deal, so that at least one is honest as long as the key is secret. */
  @IsPartyList() readonly dealers!: number[];
  /** The holders end the attempt at this time. */
  @IsTime() readonly expires!: string;
}

/** A holder takes part. */
export class RefreshReady extends NodeEvent {
  @Equals("refresh-ready") readonly type = "refresh-ready";
  /** Its one-time X25519 key, for the sub-shares of all dealers. */
  @IsRecipientKey() readonly sealingKey!: string;
}

/**
 * A holder declines, which ends the attempt. It always publishes this, because a clone could be ready in its
 * name.
 */
export class RefreshRefused extends NodeEvent {
  @Equals("refresh-refused") readonly type = "refresh-refused";
  @IsReason() readonly reason!: string;
}

/** A dealer has chosen its polynomial, and is sending the encrypted sub-shares. */
export class RefreshDealt extends NodeEvent {
  @Equals("refresh-dealt") readonly type = "refresh-dealt";
  /** Commitments to the coefficients of degree 1 and higher, in the scheme's encoding, base64url. */
  @IsList(canonical, 1, maxParties, 683) readonly commitments!: string[];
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

/** A party cannot compute its new share. */
export class RefreshedRejected extends RejectedEvent {
  @Equals("refreshed-rejected") readonly type = "refreshed-rejected";
  /**
   * Dealers whose sub-shares the party reports as missing or invalid. Nothing proves which side is at fault.
   */
  @MayBeAbsent() @IsPartyList() readonly missing?: number[];
  @MayBeAbsent() @IsPartyList() readonly wrong?: number[];
}
