/** @module The limits of a request to custodians. */
import { HsmError } from "../../base/errors.js";
import { maxBytes } from "./saved-file.js";

/** The maximum number of keys in a request. */
export const maxRestores = 50_000;

/** Returns the JSON entries. @throws HsmError `ERR_INVALID_ARGUMENT` if the custodians could not read a request with all */
export function requireReadable(entries: readonly string[]): readonly string[] {
  const bytes = entries.reduce((sum, one) => sum + Buffer.byteLength(one) + 1, 4096);
  if (entries.length <= maxRestores && bytes <= maxBytes.request) return entries;
  throw new HsmError(
    "ERR_INVALID_ARGUMENT",
    `a request holds at most ${maxRestores} backups and ${maxBytes.request >> 20} MiB: restore fewer keys at a time`,
  );
}
