/** @module One entry of a stream as a line of JSON. Exports and the nodes' key logs share this format. */
import { HsmError, type HsmErrorCode } from "../../base/errors.js";
import { fromBase64url, strictUtf8, toBase64url } from "../../base/util/encoding.js";
import { validated } from "../../base/validation/validate.js";
import { IsIn, IsInt, IsOptional, IsString, Min } from "../../base/validation/validators.js";
import { assembleMessage } from "../wire/envelope.js";
import type { Entry } from "../access/replies.js";
import { parseSubject, type KeptStream } from "../wire/subjects.js";

/** A line of an export. */
class Line {
  @IsInt() @Min(1) readonly seq!: number;
  @IsOptional() @IsString() readonly time?: string;
  @IsOptional() @IsString() readonly subject?: string;
  @IsOptional() @IsString() readonly payload?: string;
  /** Instead of `payload` for bytes that are not UTF-8. */
  @IsOptional() @IsString() readonly payloadBase64url?: string;
  @IsOptional() @IsString() readonly signature?: string;
  /** Replaces the message's fields: why the bytes at this position are not a valid message. */
  @IsOptional() @IsString() readonly junk?: string;
  /** With `junk`: the error code, unless it is ERR_INVALID_MESSAGE. */
  @IsOptional() @IsIn(["ERR_INVALID_SIGNATURE", "ERR_BROKER"]) readonly code?: HsmErrorCode;
}

const plainJunk = "ERR_INVALID_MESSAGE";

/** One line of an export, with its line feed. */
export function formatEntry(entry: Entry): string {
  const { seq } = entry;
  if ("junk" in entry) {
    const { message: junk, code } = entry.junk;
    return `${JSON.stringify({ seq, junk, ...(code === plainJunk ? {} : { code }) })}\n`;
  }
  const { time, subject, payload, signature } = entry.message;
  const line = JSON.stringify({ seq, time, subject, ...payloadFields(payload), signature });
  // JSON does not escape these two characters, but some readers treat them as line breaks.
  return `${line.replaceAll("\u2028", "\\u2028").replaceAll("\u2029", "\\u2029")}\n`;
}

/**
 * Parses a line of an export.
 * @throws HsmError `ERR_INVALID_ARGUMENT` for a malformed line, which the error calls `name`
 */
export function parseEntry(stream: KeptStream, line: string, name = "the line"): Entry {
  const fields = validated(Line, plainOf(line, name), "ERR_INVALID_ARGUMENT");
  const { seq, time = "", subject = "", signature = "", junk } = fields;
  if (junk !== undefined) return { seq, junk: new HsmError(fields.code ?? plainJunk, junk) };
  try {
    if (Number.isNaN(Date.parse(time))) throw new HsmError("ERR_BROKER", "no time of storage");
    parseSubject(subject);
    const signed = assembleMessage(stream, subject, payloadOf(fields), signature);
    return { seq, message: { ...signed, seq, time } };
  } catch (error) {
    if (error instanceof HsmError) return { seq, junk: error };
    throw error;
  }
}

function payloadFields(payload: Uint8Array): { payload: string } | { payloadBase64url: string } {
  try {
    return { payload: strictUtf8.decode(payload) };
  } catch {
    return { payloadBase64url: toBase64url(payload) };
  }
}

function payloadOf({ payload, payloadBase64url }: Line): Uint8Array {
  return payloadBase64url === undefined
    ? Buffer.from(payload ?? "", "utf8")
    : fromBase64url(payloadBase64url, "payload");
}

function plainOf(line: string, name: string): unknown {
  try {
    return JSON.parse(line);
  } catch (cause) {
    const text = `${name} is not JSON: the file may be truncated or damaged`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text, { cause });
  }
}
