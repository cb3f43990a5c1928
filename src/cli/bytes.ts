/** @module Sizes as people write them: `256MiB`. */
import { InvalidArgumentError } from "commander";
import { byteUnits } from "../util/byte-sizes.js";

/** @throws InvalidArgumentError for what is no size */
export function parseBytes(text: string): number {
  const [, digits, unit = "B"] = /^(\d{1,12})(B|KiB|MiB|GiB|TiB)?$/.exec(text) ?? [];
  const bytes = Number(digits) * 1024 ** byteUnits.findIndex((one) => one === unit);
  if (!Number.isSafeInteger(bytes) || bytes === 0) {
    throw new InvalidArgumentError("expected a size such as 256MiB or 2GiB");
  }
  return bytes;
}
