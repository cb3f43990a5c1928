/**
 * @module What THSM_KEY says of backups: that there is one, and who can open it. The backup itself is a file that people
 * keep.
 */
import { custodianKey, maxCustodians } from "../identity/custodian.js";
import { memberName } from "../identity/names.js";
import { Equals, IsInt, Max, Min } from "../validation/validators.js";
import { IsList, IsMessageHash, IsUnique } from "./fields.js";
import { ClientEvent } from "./key-event.js";

export const IsCustodianNames = (): PropertyDecorator => IsDistinct(memberName, 64);
/** Nobody counts twice. */
export const IsCustodianKeys = (): PropertyDecorator => IsDistinct(custodianKey, 86);
/** How many of them open a backup together: one alone never does. */
export const IsOpening = (): PropertyDecorator => (target, key) => {
  for (const decorate of [IsInt(), Min(2), Max(maxCustodians)]) decorate(target, key);
};

function IsDistinct(pattern: RegExp, longest: number): PropertyDecorator {
  return (target, key) => {
    IsList(pattern, 2, maxCustodians, longest)(target, key);
    IsUnique()(target, key);
  };
}

/**
 * Who deals a key has sealed it to custodians. `proposal` is the dealing, which is not active yet: once it is, the file is
 * written.
 */
export class KeyBackedUp extends ClientEvent {
  @Equals("backed-up") readonly type = "backed-up";
  /** SHA-256 of the file. */
  @IsMessageHash() readonly backup!: string;
  /** How many custodians open it together. */
  @IsOpening() readonly opening!: number;
  @IsCustodianNames() readonly custodians!: string[];
  /** Their public keys, in the same order. */
  @IsCustodianKeys() readonly custodianKeys!: string[];
}
