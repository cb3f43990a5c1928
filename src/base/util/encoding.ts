/** @module base64url, hex and UTF-8, strict: one text per byte string, so that texts can be compared. */
import { TextDecoder } from "node:util";
import { HsmError } from "../errors.js";

/** The same memory. Reading `buffer` is slow: V8 first moves a small array out of its heap. */
export function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes)
    ? bytes
    : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

export function toBase64url(bytes: Uint8Array): string {
  return asBuffer(bytes).toString("base64url");
}

/** @throws HsmError `ERR_INVALID_MESSAGE` unless `text` is exactly what `toBase64url` writes. */
export function fromBase64url(text: string, title: string): Uint8Array {
  const bytes = Buffer.from(text, "base64url");
  if (bytes.toString("base64url") !== text) {
    throw new HsmError("ERR_INVALID_MESSAGE", `${title} is not canonical base64url`);
  }
  return bytes;
}

export function toHex(bytes: Uint8Array): string {
  return asBuffer(bytes).toString("hex");
}

/** @throws HsmError `ERR_INVALID_MESSAGE` unless `text` is lower-case hex of whole bytes. */
export function fromHex(text: string, title: string): Uint8Array {
  const bytes = Buffer.from(text, "hex");
  if (bytes.toString("hex") !== text) {
    throw new HsmError("ERR_INVALID_MESSAGE", `${title} is not lower-case hex`);
  }
  return bytes;
}

/** Throws for invalid UTF-8, and keeps a byte order mark. */
export const strictUtf8: TextDecoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
