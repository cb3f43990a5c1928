/**
 * Parses sizes such as `256MiB`.
 *
 * @module
 */
import { InvalidArgumentError } from "commander";
import { printWarning } from "../base/process/terminal.js";

/**
 * `G` is a GiB, as in Knot and df. `GB` is decimal, as on a disk's label, so that the size fits such a disk.
 * @throws InvalidArgumentError if the text is not a valid size
 */
export function parseBytes(text: string): number {
  const [, digits, prefix = "", suffix] =
    /^(\d{1,12}) ?(?:([KMGT])(IB|B)?|B)?$/.exec(text.toUpperCase()) ?? [];
  const power = ["", "K", "M", "G", "T"].indexOf(prefix);
  const bytes = Number(digits) * (suffix === "B" ? 1000 : 1024) ** power;
  if (!Number.isSafeInteger(bytes) || bytes === 0) {
    throw new InvalidArgumentError("expected a size such as 256MiB or 2GiB");
  }
  if (text === digits && bytes < 1 << 20)
    printWarning(`the size ${text} has no unit, so it means ${text} bytes`);
  return bytes;
}
