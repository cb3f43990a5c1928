/** @module Reads a file that must fit in memory, up to a limit, and decodes text as editors save it. */
import { constants, open, stat, type FileHandle } from "node:fs/promises";
import { HsmError, withPath, wrapError } from "../errors.js";

/** Bookmarks are the longest: 400,000 numbers at most. */
const defaultMaxBytes = 16 << 20;
const firstBufferBytes = 16 << 10;

/**
 * Also reads a pipe or a device, which may be endless.
 * @throws HsmError `ERR_INVALID_ARGUMENT` for a file that is too long, and what `node:fs` throws
 */
export async function readSmallFile(
  path: string,
  maxBytes: number = defaultMaxBytes,
): Promise<Buffer> {
  const file = await open(path, "r");
  try {
    return await readOpenFile(file, path, maxBytes);
  } finally {
    await file.close();
  }
}

/**
 * `readSmallFile` for a file that is already open. The result is the only copy in memory, so the caller can erase a secret.
 * @throws as `readSmallFile`
 */
export async function readOpenFile(
  file: FileHandle,
  path: string,
  maxBytes: number = defaultMaxBytes,
): Promise<Buffer> {
  let buffer = Buffer.alloc(Math.min(firstBufferBytes, maxBytes + 1));
  let length = 0;
  try {
    for (;;) {
      const { bytesRead } = await file.read(buffer, length, buffer.length - length, null);
      if (bytesRead === 0) return buffer.subarray(0, length);
      length += bytesRead;
      if (length > maxBytes) {
        const text = `${path} is longer than ${maxBytes} bytes, the limit for this kind of file: check that it is the right file`;
        throw new HsmError("ERR_INVALID_ARGUMENT", text);
      }
      if (length < buffer.length) continue;
      const larger = Buffer.alloc(Math.min(4 * length, maxBytes + 1));
      buffer.copy(larger);
      buffer.fill(0);
      buffer = larger;
    }
  } catch (error) {
    buffer.fill(0);
    throw withPath(error, path);
  }
}

/** Enough text to recognise a file by its content. Empty unless it is a regular file that can be read. */
export async function beginningOf(path: string): Promise<string> {
  const bytes = Buffer.alloc(1024);
  try {
    if (!(await stat(path)).isFile()) return "";
    // A named pipe may replace the file meanwhile.
    const file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
    const { bytesRead } = await file.read(bytes).finally(() => file.close());
    return decodeText(bytes.subarray(0, bytesRead));
  } catch {
    return "";
  } finally {
    bytes.fill(0);
  }
}

/** The encoding that the byte order mark names. Text without one is UTF-8. */
export function encodingOf([first, second]: Uint8Array): "utf-8" | "utf-16le" | "utf-16be" {
  if (first === 0xff && second === 0xfe) return "utf-16le";
  if (first === 0xfe && second === 0xff) return "utf-16be";
  return "utf-8";
}

/** UTF-8 or UTF-16 text without its byte order mark. CR LF and CR become LF. */
export function decodeText(bytes: Uint8Array): string {
  return new TextDecoder(encodingOf(bytes)).decode(bytes).replaceAll(/\r\n?/g, "\n");
}

/** Why the result of `decodeText` is not the text that was saved. Undefined if nothing shows that. */
export function encodingFault(text: string): string | undefined {
  return text.includes("\0")
    ? "it has zero bytes, so it is damaged, binary, or UTF-16 without a byte order mark. Restore it, or save it as UTF-8"
    : undefined;
}

/** `decodeText` for a file that thsm wrote, without the blanks and empty lines that editors and mail programs add. */
export function normalizedText(bytes: Uint8Array): string {
  const lines = decodeText(bytes).trim().split("\n");
  return `${lines.map((line) => line.trimEnd()).join("\n")}\n`;
}

/** For the `catch` of reading a file that the user has named. */
export function cannotRead(path: string): (cause: unknown) => never {
  return (cause) => {
    throw wrapError("ERR_INVALID_ARGUMENT", `cannot read ${path}`, cause);
  };
}
