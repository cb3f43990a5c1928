/**
 * @module Parses DNS master files (RFC 1035 §5, RFC 4034 §3.2), in the syntax that BIND or Knot accepts:
 * multi-line entries, quoted strings, comments, $ORIGIN, $TTL, relative names and generic RDATA (RFC 3597).
 */
import { domainToASCII } from "node:url";
import { namedCurves } from "./ecdsa-curves.js";
import { HsmError } from "../base/errors.js";
import { keyTagOfData } from "./dnskey.js";
import { absolute, algorithmNumber, nameInWire, typeName, typeOf, wireOf } from "./names.js";

/** One record; its name is lower-case and absolute. */
export interface ZoneRecord {
  /** Line on which it begins, from 1. */
  readonly line: number;
  readonly owner: string;
  /** As written, if the record has its own. */
  readonly ttl?: string | undefined;
  /** In its usual spelling. */
  readonly type: string;
  readonly data: readonly string[];
  /** The origin for relative names in `data`, in the case that the file has. */
  readonly origin: string;
}

/** An RRSIG record's fields that say what was signed, by which key. */
export interface Rrsig {
  readonly line: number;
  readonly owner: string;
  readonly covered: string;
  readonly algorithm: number;
  readonly keyTag: number;
  readonly signer: string;
  /** YYYYMMDDHHmmSS, as all programs write it. */
  readonly inception: string;
  readonly expiration: string;
  /** base64url, as in the audit log. */
  readonly signature: string;
}

/** The key in a DNSKEY record of a supported algorithm. */
export interface ZoneKey {
  readonly owner: string;
  readonly flags: number;
  readonly algorithm: number;
  readonly keyTag: number;
  /** base64url: an RSA key's modulus without leading zeros, or an elliptic key as the record has it. */
  readonly publicKey: string;
}

/** RSASHA1, RSASHA1-NSEC3-SHA1, RSASHA256, RSASHA512. */
export const rsaAlgorithms: ReadonlySet<number> = new Set([5, 7, 8, 10]);
/** The ECDSA algorithms and ED25519, with the bytes of a key (RFC 6605, RFC 8080). */
const curves: ReadonlyMap<number, number> = new Map([
  ...namedCurves.map(({ dnssec, numberLength }) => [dnssec, 2 * numberLength] as const),
  [15, 32],
]);

/** Whether a cluster can sign with this DNSSEC algorithm. */
export function isSupportedAlgorithm(algorithm: number): boolean {
  return rsaAlgorithms.has(algorithm) || curves.has(algorithm);
}

/** Far more than any real entry needs. */
const maxEntryBytes = 1 << 20;
/** A name has at most 255 bytes, each written with up to four characters. */
const maxNameCharacters = 1020;
const ttlForm = /^(?:\d{1,10}[smhdw]?){1,5}$/i;
const classForm = /^(?:IN|CH|HS|CS|CLASS\d{1,5})$/i;
const typeForm = /^[A-Z][A-Z0-9-]{0,30}$/i;

/**
 * The records of a master file, in order.
 * @throws HsmError `ERR_INVALID_ARGUMENT`, with the line number, for a syntax error
 */
export async function* zoneRecords(
  lines: Iterable<string> | AsyncIterable<string>,
  origin = ".",
): AsyncGenerator<ZoneRecord> {
  const state = { origin: absolute(origin, "."), owner: "" };
  let entry = new Entry(0);
  let number = 0;
  for await (const line of lines) {
    number++;
    if (entry.isEmpty) entry = new Entry(number);
    entry.add(line, number);
    if (entry.isOpen) continue;
    const record = recordOf(entry, state);
    if (record !== undefined) yield record;
    entry = new Entry(number + 1);
  }
  if (entry.isOpen) throw malformed(entry.line, "a parenthesis or a quote is never closed");
}

/** The fields of an RRSIG record. @throws HsmError `ERR_INVALID_ARGUMENT` */
export function rrsigOf(record: ZoneRecord): Rrsig {
  const { line, owner, type, data, origin } = record;
  if (type !== "RRSIG") throw malformed(line, `expected an RRSIG record, got ${type}`);
  const raw = rawData(record);
  if (raw !== undefined) return { line, owner, ...rrsigInWire(raw, line) };
  const [covered = "", algorithm = "", , , expiration = "", inception = "", tag = "", signer = ""] =
    data;
  if (!typeForm.test(covered) || signer === "") {
    throw malformed(line, "the RRSIG record is incomplete");
  }
  return {
    line,
    owner,
    covered: typeName(covered),
    algorithm: algorithmOf(algorithm, line),
    keyTag: numberOf(tag, 65_535, line),
    signer: nameOf(signer, origin, line),
    inception: timeOf(inception, line),
    expiration: timeOf(expiration, line),
    signature: bytesOf(data.slice(8), line).toString("base64url"),
  };
}

/** RFC 4034 §3.1. */
function rrsigInWire(data: Buffer, line: number): Omit<Rrsig, "line" | "owner"> {
  const signer = nameInWire(data, 18);
  if (signer === undefined || data.length === signer.end)
    throw malformed(line, "the RRSIG record is incomplete");
  return {
    covered: typeOf(data.readUInt16BE(0)),
    algorithm: data.readUInt8(2),
    expiration: dateOf(data.readUInt32BE(8)),
    inception: dateOf(data.readUInt32BE(12)),
    keyTag: data.readUInt16BE(16),
    signer: signer.name,
    signature: data.toString("base64url", signer.end),
  };
}

/** The key of a DNSKEY record; undefined for one of another algorithm. */
export function zoneKeyOf(record: ZoneRecord): ZoneKey | undefined {
  return zoneKeyIn(record.owner, keyRdataOf(record), record.line);
}

/** The same for a DNSKEY's RDATA. @throws HsmError `ERR_INVALID_ARGUMENT` */
export function zoneKeyIn(owner: string, data: Buffer, line: number): ZoneKey | undefined {
  if (data.length < 5) throw malformed(line, "the DNSKEY record is incomplete");
  const algorithm = data.readUInt8(3);
  if (!isSupportedAlgorithm(algorithm)) return undefined;
  const key = data.subarray(4);
  const curve = curves.get(algorithm);
  if (curve !== undefined && key.length !== curve) {
    throw malformed(line, `the key in the DNSKEY record is not ${curve} bytes long`);
  }
  const publicKey = curve === undefined ? modulusOf(key, line) : key.toString("base64url");
  return { owner, flags: data.readUInt16BE(0), algorithm, keyTag: keyTagOfData(data), publicKey };
}

/** The RDATA of a DNSKEY, CDNSKEY or CDS record. @throws HsmError `ERR_INVALID_ARGUMENT` */
export function keyRdataOf(record: ZoneRecord): Buffer {
  return rawData(record) ?? (record.type === "CDS" ? dsInWire(record) : keyInWire(record));
}

/**
 * An RRSIG's RDATA without the signature, as it is signed. `type`: the number of the covered type.
 * @throws HsmError `ERR_INVALID_ARGUMENT`
 */
export function rrsigHeadOf(record: ZoneRecord, type: number): Buffer {
  const { line, algorithm, expiration, inception, keyTag, signer } = rrsigOf(record);
  const raw = rawData(record);
  if (raw !== undefined) return Buffer.concat([raw.subarray(0, 18), wireOf(signer)]);
  const [, , labels = "", ttl = ""] = record.data;
  const numbers = [numberOf(ttl, 2 ** 32 - 1, line), secondsOf(expiration), secondsOf(inception)];
  const head = Buffer.alloc(18);
  head.writeUInt16BE(type);
  head.writeUInt8(algorithm, 2);
  head.writeUInt8(numberOf(labels, 255, line), 3);
  for (const [i, number] of numbers.entries()) head.writeUInt32BE(number >>> 0, 4 + 4 * i);
  head.writeUInt16BE(keyTag, 16);
  return Buffer.concat([head, wireOf(signer)]);
}

/** RFC 4034 §5.1. */
function dsInWire({ line, data }: ZoneRecord): Buffer {
  const [tag = "", algorithm = "", digestType = ""] = data;
  const head = Buffer.of(0, 0, algorithmOf(algorithm, line), numberOf(digestType, 255, line));
  head.writeUInt16BE(numberOf(tag, 65_535, line));
  return Buffer.concat([head, Buffer.from(data.slice(3).join(""), "hex")]);
}

/** RFC 3110. */
function modulusOf(key: Buffer, line: number): string {
  const isLong = key[0] === 0 && key.length > 3;
  const at = isLong ? 3 + key.readUInt16BE(1) : 1 + (key[0] ?? 0);
  let modulus = key.subarray(at);
  while (modulus[0] === 0) modulus = modulus.subarray(1);
  if (modulus.length < 64) throw malformed(line, "the DNSKEY record has no valid RSA key");
  return modulus.toString("base64url");
}

/** RFC 4034 §2.1. */
function keyInWire({ line, data }: ZoneRecord): Buffer {
  const [flags = "", protocol = "", algorithm = ""] = data;
  const head = Buffer.alloc(4);
  head.writeUInt16BE(flagsOf(flags, line));
  head.writeUInt8(protocol.toUpperCase() === "DNSSEC" ? 3 : numberOf(protocol, 255, line), 2);
  head.writeUInt8(algorithmOf(algorithm, line), 3);
  return Buffer.concat([head, bytesOf(data.slice(3), line)]);
}

/** Decodes generic RDATA, such as `\# 4 C0000201`. Undefined if the record uses its type's own syntax. */
export function rawData({ line, data }: ZoneRecord): Buffer | undefined {
  const [mark, length = "", ...parts] = data;
  if (mark !== "\\#") return undefined;
  const text = parts.join("");
  const bytes = Buffer.from(text, "hex");
  const hasDeclaredLength = /^\d{1,5}$/.test(length) && bytes.length === Number(length);
  if (hasDeclaredLength && text.length === 2 * bytes.length) return bytes;
  throw malformed(line, `expected ${length.slice(0, 10)} bytes in hexadecimal`);
}

/** One entry: its tokens, over as many lines as its parentheses hold open. */
class Entry {
  readonly line: number;
  readonly tokens: string[] = [];
  hasOwner = false;
  #depth = 0;
  #bytes = 0;
  /** The earlier lines of a quoted string whose line feeds are escaped. They are not scanned again. */
  #begun = "";

  constructor(line: number) {
    this.line = line;
  }

  get isEmpty(): boolean {
    return this.tokens.length === 0 && !this.isOpen;
  }

  get isOpen(): boolean {
    return this.#depth > 0 || this.#begun !== "";
  }

  add(added: string, line: number): void {
    // BIND takes a lone CR as a line end, except in a comment, and Knot rejects it. Either reading could hide a record.
    if (added.trimEnd().includes("\r")) {
      const text = String.raw`a carriage return (CR) is not followed by a line feed; convert the file with tr '\r' '\n'`;
      throw malformed(line, text);
    }
    this.#bytes += added.length;
    if (this.#bytes > maxEntryBytes) throw malformed(this.line, "the entry is larger than 1 MiB");
    if (this.isEmpty) this.hasOwner = /^[^ \t\r;]/.test(added);
    const text = this.#begun === "" ? added : `"${added}`;
    // As in BIND and Knot, other spaces of Unicode are part of a token.
    const token =
      /[ \t\r]+|;.*|[()]|"((?:[^"\\]|\\.)*)"|((?:[^ \t\r;()"\\]|\\.)+)|"((?:[^"\\]|\\.)*\\)$/suy;
    while (token.lastIndex < text.length) {
      const at = token.lastIndex;
      const found = token.exec(text);
      if (found === null) throw malformed(line, `syntax error at column ${at + 1}`);
      const [whole, quoted, plain, begun] = found;
      if (whole === "(") this.#depth++;
      else if (whole === ")") this.#depth--;
      else if (plain !== undefined) this.tokens.push(plain);
      else if (quoted !== undefined) this.tokens.push(this.#begun + quoted);
      this.#begun = begun === undefined ? "" : `${this.#begun}${begun}\n`;
      if (this.#depth < 0) throw malformed(line, "parentheses do not match");
    }
  }
}

/** Undefined for an empty line or a directive. */
function recordOf(
  { line, tokens, hasOwner }: Entry,
  state: { origin: string; owner: string },
): ZoneRecord | undefined {
  const [first] = tokens;
  if (first === undefined) return undefined;
  if (hasOwner && first.startsWith("$")) {
    const directive = first.toUpperCase();
    if (directive === "$ORIGIN") state.origin = exactNameOf(tokens[1] ?? "@", state.origin, line);
    // Skipping $INCLUDE or $GENERATE would silently omit records.
    else if (directive !== "$TTL" && directive !== "$DATE")
      throw malformed(
        line,
        `the directive ${first.slice(0, 40)} is not supported; expand the file with named-compilezone`,
      );
    return undefined;
  }
  let at = 0;
  if (hasOwner) {
    state.owner = nameOf(first, state.origin, line);
    at = 1;
  } else if (state.owner === "") throw malformed(line, "the first record has no owner name");
  while (ttlForm.test(tokens[at] ?? "") || classForm.test(tokens[at] ?? "")) at++;
  const type = tokens[at] ?? "";
  if (!typeForm.test(type)) throw malformed(line, "the record has no type");
  const { owner, origin } = state;
  const ttl = tokens.slice(hasOwner ? 1 : 0, at).find((token) => ttlForm.test(token));
  return { line, owner, ttl, type: typeName(type), data: tokens.slice(at + 1), origin };
}

function nameOf(text: string, origin: string, line: number): string {
  return absolute(exactNameOf(text, origin, line), ".");
}

/**
 * An absolute name that keeps its case. In a UTF-8 locale, dig and kdig print U-labels, even into a file. RFC 1035 would take
 * those for bytes, but every signer escapes such bytes. @throws HsmError `ERR_INVALID_ARGUMENT`
 */
export function exactNameOf(text: string, origin: string, line: number): string {
  if (text === "@") return origin;
  const isAbsolute = text.replaceAll(/\\[^]/g, "x").endsWith(".");
  const name = isAbsolute ? text : `${text}.${origin === "." ? "" : origin}`;
  // Without a limit, each relative $ORIGIN would make all later names longer.
  if (name.length > maxNameCharacters) throw malformed(line, "a name is longer than 255 bytes");
  return name.replaceAll(/(?<![^.])[^.]*\P{ASCII}[^.]*/gu, (label) => {
    // domainToASCII would keep most punctuation, and drop what follows a delimiter of URLs.
    const ascii = /[^\w\P{ASCII}-]/u.test(label) ? "" : domainToASCII(label);
    if (ascii.startsWith("xn--")) return ascii;
    const advice = "write it with xn--, as dig +noidnout and kdig +noidn do";
    throw malformed(line, `an internationalised name is invalid: ${advice}`);
  });
}

function numberOf(text: string, max: number, line: number): number {
  const number = Number(text);
  if (/^\d{1,10}$/.test(text) && number <= max) return number;
  throw malformed(line, `expected a number up to ${max}`);
}

function algorithmOf(text: string, line: number): number {
  const number = algorithmNumber(text);
  if (number !== undefined) return number;
  throw malformed(line, `expected a DNSSEC algorithm, got ${text.slice(0, 40)}`);
}

/** As a number, or by the names that BIND takes. */
function flagsOf(text: string, line: number): number {
  if (/^\d/.test(text)) return numberOf(text, 65_535, line);
  let flags = 0;
  for (const name of text.toUpperCase().split("|")) {
    const bit = { ZONE: 0x100, REVOKE: 0x80, KSK: 1 }[name];
    if (bit === undefined) throw malformed(line, "expected DNSKEY flags, such as 256");
    flags |= bit;
  }
  return flags;
}

/** RFC 4034 §3.2: also in seconds since 1970. */
function timeOf(text: string, line: number): string {
  if (/^\d{14}$/.test(text)) return text;
  const seconds = Number(text);
  if (/^\d{1,10}$/.test(text) && seconds < 2 ** 32) return dateOf(seconds);
  throw malformed(line, "expected a time such as 20260301120000");
}

/** The Unix time of YYYYMMDDHHmmSS. */
export function secondsOf(time: string): number {
  return Date.parse(time.replace(/(....)(..)(..)(..)(..)(..)/, "$1-$2-$3T$4:$5:$6Z")) / 1000;
}

/** A Unix time as YYYYMMDDHHmmSS. */
export function dateOf(seconds: number): string {
  return new Date(1000 * seconds).toISOString().replaceAll(/\D/g, "").slice(0, 14);
}

function bytesOf(parts: readonly string[], line: number): Buffer {
  const text = parts.join("");
  // Like resolvers, ignore the bits after the last byte: they are not part of the signature.
  const isBase64 = text.length % 4 === 0 && /^[A-Za-z0-9+/]+={0,2}$/.test(text);
  if (isBase64) return Buffer.from(text, "base64");
  throw malformed(line, "expected base64");
}

function malformed(line: number, what: string): HsmError {
  return new HsmError("ERR_INVALID_ARGUMENT", `line ${line} of the zone: ${what}`);
}
