/** @module The formats of a key's signing limits, and of the preimages that requests carry for them. */
import { ValidateBy } from "../../base/validation/validators.js";
import { maxInputBytes, maxInputs } from "./fields.js";

export interface Limits {
  /** Lower-case and absolute. */
  readonly zone: string;
  /** The number of the DNSSEC algorithm. */
  readonly algorithm: number;
  /** The numbers of the only record types that the key signs. */
  readonly types?: readonly number[] | undefined;
  readonly exceptTypes?: readonly number[] | undefined;
  /** The most seconds from the time of signing to a signature's expiration. */
  readonly maxValidity?: number | undefined;
}

const maxTypes = 128;
/** Ten years, which is far within the 68 that serial number arithmetic can compare. */
const longestValidity = 3650 * 86_400;

export const IsLimits = (): PropertyDecorator =>
  ValidateBy({
    name: "isLimits",
    validator: {
      validate: isLimits,
      defaultMessage: () =>
        `$property must have a zone and an algorithm, and may have 1 to ${maxTypes} record types and a validity of 1 to ${longestValidity} seconds`,
    },
  });

function isLimits(value: unknown): boolean {
  const fields: Record<string, unknown> = Object(value);
  const { zone, algorithm, types, exceptTypes, maxValidity, ...unknown } = fields;
  return (
    Object.keys(unknown).length === 0 &&
    typeof zone === "string" &&
    isFromOneTo(1024, zone.length) &&
    isFromOneTo(255, algorithm) &&
    [types, exceptTypes].every((list) => list === undefined || isTypeList(list)) &&
    (maxValidity === undefined || isFromOneTo(longestValidity, maxValidity))
  );
}

function isTypeList(list: unknown): boolean {
  if (!Array.isArray(list) || !isFromOneTo(maxTypes, list.length)) return false;
  return list.every((type) => isFromOneTo(0xffff, type));
}

function isFromOneTo(most: number, value: unknown): boolean {
  return typeof value === "number" && Number.isInteger(value) && value >= 1 && value <= most;
}

export const IsPreimageList = (): PropertyDecorator =>
  ValidateBy({
    name: "isPreimageList",
    validator: {
      validate: isPreimageList,
      defaultMessage: () =>
        `$property must be 1 to ${maxInputs} hex strings of at most ${maxInputBytes} bytes in total`,
    },
  });

export function isPreimageList(list: unknown): boolean {
  if (!Array.isArray(list) || !isFromOneTo(maxInputs, list.length)) return false;
  const isHex = list.every((one) => typeof one === "string" && /^(?:[0-9a-f]{2})*$/.test(one));
  return isHex && list.join("").length <= 2 * maxInputBytes;
}
