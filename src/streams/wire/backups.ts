/**
 * @module The THSM_KEY event that records a backup and its custodians. The backup itself is a file, kept
 * outside NATS.
 */
import { custodianKey, maxCustodians } from "../../identity/custodian.js";
import { memberName } from "../../identity/names.js";
import { Equals, IsInt, Max, Min } from "../../base/validation/validators.js";
import { combineDecorators, IsList, IsMessageHash, IsUnique } from "./fields.js";
import { ClientEvent } from "./key-event.js";

export const IsCustodianNames = (): PropertyDecorator => IsDistinct(memberName, 64);
/** The keys must be distinct, so that no custodian counts twice. */
export const IsCustodianKeys = (): PropertyDecorator => IsDistinct(custodianKey, 86);
/** The custodian threshold. It is at least 2, so that no custodian can open a backup alone. */
export const IsCustodianThreshold = (): PropertyDecorator =>
  combineDecorators(IsInt(), Min(2), Max(maxCustodians));

function IsDistinct(pattern: RegExp, longest: number): PropertyDecorator {
  return combineDecorators(IsList(pattern, 2, maxCustodians, longest), IsUnique());
}

/**
 * The dealer has encrypted the key to custodians. `proposal` names a dealing that is not active yet. The backup
 * file is written once it is.
 */
export class KeyBackedUp extends ClientEvent {
  @Equals("backed-up") readonly type = "backed-up";
  /** SHA-256 of the file. */
  @IsMessageHash() readonly backup!: string;
  /** The custodian threshold. */
  @IsCustodianThreshold() readonly opening!: number;
  @IsCustodianNames() readonly custodians!: string[];
  /** Their public keys, in the same order. */
  @IsCustodianKeys() readonly custodianKeys!: string[];
}
