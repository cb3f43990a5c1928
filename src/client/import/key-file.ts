/**
 * @module Recognises the format of a private key file, and passes the file to that format's reader. Runs only in the
 * dealer process: strings cannot be erased, and end with that process.
 */
import { decodeText } from "../../base/util/small-file.js";
import { asn1Key } from "./asn1-key.js";
import { bindKey, isBindKey } from "./bind-key.js";
import { parseElement, tags } from "./der.js";
import { keyInJson } from "./json-key.js";
import { otherBinaryFormat, refusal } from "./key-refusals.js";
import { pemKey } from "./pem-key.js";
import type { KeyInFile } from "./private-key.js";

export type { KeyInFile } from "./private-key.js";

/**
 * Undefined if the key is encrypted and there is no passphrase.
 * @throws HsmError `ERR_INVALID_ARGUMENT` for a file without a usable private key, `ERR_UNSUPPORTED_MECHANISM` for an
 * unsupported type of key, `ERR_WRONG_PIN` for a wrong passphrase
 */
export function parseKeyFile(file: Uint8Array, passphrase?: Uint8Array): KeyInFile | undefined {
  if (file.length === 0) throw refusal("the file is empty");
  const bytes = Buffer.from(file.buffer, file.byteOffset, file.length);
  const other = otherBinaryFormat(bytes);
  if (other !== undefined) throw other;
  if (!isAsn1(bytes)) return textKey(decodeText(bytes), passphrase);
  const element = parseElement(bytes);
  if (element !== undefined) return asn1Key(element, passphrase, "DER");
  throw refusal(
    "the file is neither a DER private key nor a text file: it may be truncated, or may have been copied as text",
  );
}

/** A text can also begin with the byte of a SEQUENCE, the digit 0, but has no tags among its first bytes. */
function isAsn1(bytes: Buffer): boolean {
  const hasTag = bytes.subarray(0, 16).some((byte) => byte === tags.integer || byte === tags.oid);
  return bytes[0] === tags.sequence && (hasTag || (bytes[1] ?? 0) >= 0x80);
}

function textKey(text: string, passphrase: Uint8Array | undefined): KeyInFile | undefined {
  const found = /^[[{]/.test(text.trimStart()) ? keyInJson(text) : undefined;
  if (typeof found === "object") return found;
  // Environment variables also hold line ends as \n.
  const lines = (found ?? text).replaceAll(/(?:\\r)?\\n|\r\n?/g, "\n");
  return isBindKey(lines) ? bindKey(lines) : pemKey(lines, passphrase);
}
