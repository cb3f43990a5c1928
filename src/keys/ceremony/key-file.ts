/**
 * @module Reads and writes the key signing requests (KSR) and signed key responses (SKR) of Knot and BIND. A ceremony's plan
 * is an SKR whose signatures are placeholders, with a header that no name server accepts.
 */
import { dnskeyIn } from "../../dns/dnskey.js";
import {
  dateOf,
  keyRdataOf,
  rrsigHeadOf,
  rrsigOf,
  secondsOf,
  zoneKeyOf,
  zoneRecords,
  type ZoneRecord,
} from "../../dns/master-file.js";
import { typeOf } from "../../dns/names.js";
import { keyRrsetTypes } from "../../dns/verify-rrsig.js";
import { HsmError } from "../../base/errors.js";
import { bundleTypes } from "./bundle.js";
import { statementTime } from "./statement-text.js";
import { statementKeyOf, type StatementKey } from "./statement.js";

export type KeyFileKind = "KeySigningRequest" | "SignedKeyResponse" | "CeremonyPlan";

export interface KeyFile {
  readonly zone: string;
  /** Knot writes Unix times in the headers, and BIND writes dates. */
  readonly format: "knot" | "bind";
  /** At least one, in order of time. */
  readonly blocks: readonly Block[];
  /** When BIND wrote its KSR. */
  readonly generated?: number;
}

/** The records that a name server publishes from `time` on. All times are Unix seconds. */
export interface Block {
  readonly time: number;
  /** The TTL of the DNSKEY records. */
  readonly ttl: number;
  readonly records: readonly { readonly type: number; readonly data: Buffer }[];
  readonly rrsigs: readonly BlockRrsig[];
}

export interface BlockRrsig {
  /** The RDATA without the signature, from which the other fields come. */
  readonly head: Buffer;
  readonly signature: Buffer;
  readonly type: number;
  readonly algorithm: number;
  readonly ttl: number;
  readonly expiration: number;
  readonly inception: number;
  readonly tag: number;
}

interface Header {
  readonly line: number;
  readonly stamp: string;
}

const headerForm = /^;;\s*(KeySigningRequest|SignedKeyResponse|CeremonyPlan)\s+(\S+)\s+(\S+)/;

export function parseBlockRrsig(head: Buffer, signature: Buffer): BlockRrsig {
  return {
    head,
    signature,
    type: head.readUInt16BE(),
    algorithm: head.readUInt8(2),
    ttl: head.readUInt32BE(4),
    expiration: head.readUInt32BE(8),
    inception: head.readUInt32BE(12),
    tag: head.readUInt16BE(16),
  };
}

/** The RDATA of the block's records of one type. */
export function selectRrset({ records }: Pick<Block, "records">, type: number): Buffer[] {
  return records.filter((record) => record.type === type).map(({ data }) => data);
}

/** The keys of the block's DNSKEY or CDNSKEY records. */
export function keysOf(
  zone: string,
  block: Block,
  type: number = bundleTypes.DNSKEY,
): StatementKey[] {
  return selectRrset(block, type).map((data) => statementKeyOf(zone, dnskeyIn(data)));
}

/** The KSKs that the block's RRSIGs name. */
export function signersOf(zone: string, block: Block): StatementKey[] {
  return keysOf(zone, block).filter(
    ({ flags, tag }) => flags === 257 && block.rrsigs.some((rrsig) => rrsig.tag === tag),
  );
}

/** When the first of the block's signatures expires. */
export function expiryOf({ rrsigs }: Block): number {
  return Math.min(...rrsigs.map(({ expiration }) => expiration));
}

/**
 * Verifies no signature. `text` has LF line ends, as from `decodeText`.
 * @throws HsmError `ERR_INVALID_ARGUMENT`, with the line number
 */
export async function parseKeyFile(text: string, kind: KeyFileKind): Promise<KeyFile> {
  // Both programs write the owner of every record, so leading blanks come from a mail or an editor.
  const lines = text.split("\n").map((line) => line.replaceAll("\u00a0", " ").trim());
  const { headers, lastLine } = parseHeaders(lines, kind);
  const byHeader = new Map(headers.map((header) => [header, [] as ZoneRecord[]]));
  let zone: string | undefined;
  for await (const record of zoneRecords(lines)) {
    const { line, owner, type } = record;
    const header = headers.findLast((one) => one.line < line);
    if (header === undefined || line > lastLine)
      throw malformed(line, "this text is outside all blocks: remove it");
    zone ??= owner;
    if (owner !== zone) throw malformed(line, `expected the owner ${zone}, got ${owner}`);
    const isAllowed =
      kind === "KeySigningRequest"
        ? type === "DNSKEY"
        : type === "RRSIG" || keyRrsetTypes.has(type);
    if (!isAllowed) throw malformed(line, `a ${kind} cannot have a record of type ${type}`);
    byHeader.get(header)?.push(record);
  }
  const format = headers[0]?.stamp.length === 14 ? "bind" : "knot";
  const blocks: Block[] = [];
  for (const [header, records] of byHeader) {
    const time = parseHeaderTime(header, format);
    if (time <= (blocks.at(-1)?.time ?? -1))
      throw malformed(header.line, "the block does not begin after the previous one");
    blocks.push({ time, ...parseBlock(header, records) });
  }
  const [, date] = /generated at (\w{3} \w{3} .* \d{4}) by /.exec(lines[lastLine - 1] ?? "") ?? [];
  // BIND writes that date in local time. The first header has its time in both forms, which gives the offset.
  const [, local] = /\((.*)\)/.exec(lines[(headers[0]?.line ?? 0) - 1] ?? "") ?? [];
  const afterStartMs = Date.parse(`${date} UTC`) - Date.parse(`${local} UTC`);
  const generated = (blocks[0]?.time ?? 0) + afterStartMs / 1000;
  return { zone: zone ?? ".", format, blocks, ...(generated > 0 && { generated }) };
}

function parseHeaders(
  lines: readonly string[],
  kind: KeyFileKind,
): { headers: Header[]; lastLine: number } {
  const headers = lines.flatMap((text, i) => {
    const [, found, version, stamp = ""] = headerForm.exec(text) ?? [];
    // As a comment, a damaged header would merge two blocks.
    if (found === undefined && !text.startsWith(";;")) return [];
    if (found === kind && version === "1.0") return [{ line: i + 1, stamp }];
    throw malformed(i + 1, `expected ";; ${kind} 1.0 TIME", got "${text.slice(0, 40)}"`);
  });
  const last = headers.pop();
  if (last !== undefined && last.stamp !== "generated") {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `the file is incomplete: its last line must be ";; ${kind} 1.0 generated at ..."`,
    );
  }
  if (last !== undefined && headers.length > 0) return { headers, lastLine: last.line };
  throw new HsmError(
    "ERR_INVALID_ARGUMENT",
    `the file has no line ";; ${kind} 1.0 TIME": check that it is the right file`,
  );
}

function parseHeaderTime({ line, stamp }: Header, format: KeyFile["format"]): number {
  if (stamp === "generated")
    throw malformed(line, "a second file follows this line: keep only one");
  const time = format === "bind" ? secondsOf(stamp) : Number(stamp);
  if (Number.isInteger(time) && time < 2 ** 32 && formatHeaderTime(time, format) === stamp)
    return time;
  throw malformed(
    line,
    `expected ${format === "bind" ? "a time such as 20270301120000" : "a Unix time"}`,
  );
}

function formatHeaderTime(time: number, format: KeyFile["format"]): string {
  return format === "bind" ? dateOf(time) : String(time);
}

function parseBlock(header: Header, all: readonly ZoneRecord[]): Omit<Block, "time"> {
  const dnskeys = all.filter(({ type }) => type === "DNSKEY");
  if (dnskeys.length === 0)
    throw malformed(
      header.line,
      "the block has no DNSKEY record: generate ZSKs for the whole period first",
    );
  const ttl = Number(dnskeys[0]?.ttl);
  for (const record of dnskeys) {
    if (Number(record.ttl) !== ttl || ttl >= 2 ** 31)
      throw malformed(record.line, "each DNSKEY record of a block needs the same TTL, in seconds");
    // Throws if the key has lost a line.
    zoneKeyOf(record);
    if (keyRdataOf(record)[2] !== 3)
      throw malformed(record.line, "the protocol of a DNSKEY must be 3");
  }
  const records = all.flatMap((record) => {
    const type = keyRrsetTypes.get(record.type);
    if (type === undefined) return [];
    const data = keyRdataOf(record);
    if (data.length < 5) throw malformed(record.line, `the ${record.type} record is incomplete`);
    return [{ type, data }];
  });
  const rrsigs = all
    .filter(({ type }) => type === "RRSIG")
    .map((record) => {
      const { covered, signature } = rrsigOf(record);
      const type = keyRrsetTypes.get(covered);
      if (type === undefined)
        throw malformed(record.line, `a KSK does not sign ${covered} records`);
      return parseBlockRrsig(rrsigHeadOf(record, type), Buffer.from(signature, "base64url"));
    });
  return { ttl, records, rrsigs };
}

/** Writes only headers and one record on each line, because BIND accepts nothing else. */
export function formatKeyFile(
  { zone, format, blocks }: KeyFile,
  kind: KeyFileKind,
  now: number,
): string {
  const lines = blocks.flatMap(({ time, ttl, records, rrsigs }) => [
    `;; ${kind} 1.0 ${formatHeaderTime(time, format)} (${statementTime(time)})`,
    ...records.map(
      ({ type, data }) => `${zone} ${ttl} IN ${typeOf(type)} ${formatRdata(type, data)}`,
    ),
    ...rrsigs.map((rrsig) => `${zone} ${ttl} IN RRSIG ${formatRrsig(zone, rrsig)}`),
  ]);
  return [
    ...lines,
    `;; ${kind} 1.0 generated at ${statementTime(Math.floor(now))} by Threshold HSM`,
    "",
  ].join("\n");
}

function formatRdata(type: number, data: Buffer): string {
  return [
    data.readUInt16BE(),
    data[2],
    data[3],
    data.toString(type === bundleTypes.CDS ? "hex" : "base64", 4),
  ].join(" ");
}

function formatRrsig(
  zone: string,
  { head, type, algorithm, ttl, expiration, inception, tag, signature }: BlockRrsig,
): string {
  return [
    typeOf(type),
    algorithm,
    head[3],
    ttl,
    dateOf(expiration),
    dateOf(inception),
    tag,
    zone,
    signature.toString("base64"),
  ].join(" ");
}

function malformed(line: number, reason: string): HsmError {
  return new HsmError("ERR_INVALID_ARGUMENT", `line ${line}: ${reason}`);
}
