/**
 * Parses sizes such as `256MiB`.
 *
 * @module
 */
import { InvalidArgumentError } from "commander";
import { byteUnits } from "../util/byte-sizes.js";

/** @throws InvalidArgumentError if the text is not a valid size */
export function parseBytes(text: string): number {
  const [, digits, unit = "B"] = /^(\d{1,12})(B|KiB|MiB|GiB|TiB)?$/.exec(text) ?? [];
  const bytes = Number(digits) * 1024 ** byteUnits.findIndex((one) => one === unit);
  if (!Number.isSafeInteger(bytes) || bytes === 0) {
    throw new InvalidArgumentError("expected a size such as 256MiB or 2GiB");
  }
  return bytes;
}
