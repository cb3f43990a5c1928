/** @module Reads PINs, passphrases and codes from files that only their owner may read. */
import { HsmError, WrongPinError } from "../base/errors.js";
import { readSecretFile } from "../identity/secret-file.js";
import { parseSecret, type SecretText } from "../identity/secret-text.js";
import { printMessage } from "../base/process/terminal.js";

/** If the PIN is wrong, the error names anything unusual about its file. */
export async function withPinFrom<T>(source: string, use: (pin: string) => Promise<T>): Promise<T> {
  const { line, extras } = await readSecret(source);
  try {
    return await use(line);
  } catch (error) {
    if (!(error instanceof WrongPinError) || extras.length === 0) throw error;
    const text = `${error.message}; ${source} has ${extras.join(" and ")}, which thsm ignores. If the PIN begins or ends with a blank, type it on a terminal, or set THSM_PIN`;
    throw new WrongPinError(error.attemptsLeft, text);
  }
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` if the file has several lines */
export async function newPinFrom(source: string): Promise<string> {
  const { line, whole, extras } = await readSecret(source);
  if (whole !== line) {
    const text = `${source} has more than one line: write only the new PIN to it`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text);
  }
  if (extras.length > 0) {
    printMessage(
      `warning: ${source} has ${extras.join(" and ")}, which is not part of the PIN. Knot would send it to the token, so give Knot a file with only the PIN`,
    );
  }
  return line;
}

/**
 * OpenSSL takes a file's first line with its blanks and its CR, whereas a person who wrote the file in an editor means the
 * line without them.
 */
export async function passphrasesFrom(source: string): Promise<string[]> {
  const { rawLine, line, whole } = await readSecret(source);
  return [...new Set([rawLine, rawLine.replace(/\r$/, ""), line, whole])];
}

export async function readSecret(source: string): Promise<SecretText> {
  const bytes = await readSecretFile(source);
  try {
    return parseSecret(bytes, source);
  } finally {
    bytes.fill(0);
  }
}
