/** @module The text of a PIN, passphrase or code file, in each of the ways in which programs read it. */
import { HsmError } from "../base/errors.js";
import { decodeText, encodingFault, encodingOf } from "../base/util/small-file.js";

export interface SecretText {
  /** The first line that is not empty, without blanks at either end. */
  readonly line: string;
  /** All lines, without blanks at either end of the text. */
  readonly whole: string;
  /** Everything before the first LF, as OpenSSL reads a passphrase file. */
  readonly rawLine: string;
  /** What the file has besides `line` and one LF or CR LF. GnuTLS sends all of it to the token as part of the PIN. */
  readonly extras: readonly string[];
}

/** @throws HsmError `ERR_INVALID_CONFIG` if `source` is no text, so that no other secret is tried or set in its place */
export function parseSecret(bytes: Buffer, source: string): SecretText {
  const text = decodeText(bytes);
  const fault = encodingFault(text);
  if (fault !== undefined) throw new HsmError("ERR_INVALID_CONFIG", `${source}: ${fault}`);
  const whole = text.trim();
  const line = whole.split("\n", 1)[0]?.trim() ?? "";
  const raw = bytes.toString("utf8");
  const isUtf8 = encodingOf(bytes) === "utf-8";
  const lines = text.replace(/\n$/, "").split("\n");
  const extras = [
    !isUtf8 && "UTF-16 encoding",
    raw.startsWith("\uFEFF") && "a byte order mark",
    isUtf8 && /\r(?!\n)/.test(raw) && "a carriage return",
    lines.some((one) => one !== one.trim()) && "leading or trailing blanks",
    lines.length > 1 && "an extra line",
  ].filter((one) => one !== false);
  return { line, whole, rawLine: (isUtf8 ? raw : text).split("\n", 1)[0] ?? "", extras };
}
