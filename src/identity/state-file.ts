/** @module Reads small JSON files: the state that a program keeps for itself, and files that a user names. */
import { wrapError } from "../base/errors.js";
import { decodeText, readSmallFile } from "../base/util/small-file.js";
import { parseIfValid, parseJson } from "../base/validation/validate.js";
import { readIfPresent } from "./secret-file.js";

/**
 * Undefined if the file is missing or damaged, so use it only for state that a program can do without.
 * @throws what `node:fs` throws for a file that exists
 */
export async function readStateFile<T extends object>(
  type: new () => T,
  path: string,
): Promise<T | undefined> {
  const bytes = await readIfPresent(path);
  return bytes && parseIfValid(type, bytes);
}

/**
 * Reads a file that the user has named, as an editor may have saved it. `fault` follows the path in an error message.
 * @throws HsmError `ERR_INVALID_ARGUMENT` if the file cannot be read, or `parse` refuses its content
 */
export async function readNamedJson<T>(
  path: string,
  fault: string,
  parse: (plain: unknown) => T,
): Promise<T> {
  try {
    const text = decodeText(await readSmallFile(path));
    return parse(parseJson(Buffer.from(text)));
  } catch (cause) {
    throw wrapError("ERR_INVALID_ARGUMENT", `${path} ${fault}`, cause);
  }
}
