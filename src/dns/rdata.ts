/** @module Converts a record of a master file to its canonical RDATA (RFC 4034 §6.2), which is what an RRSIG signs. */
import { isIPv4, isIPv6 } from "node:net";
import { exactNameOf, keyRdataOf, rawData, type ZoneRecord } from "./master-file.js";
import { exactWireOf, nameInWire, typeNumber, unescaped, wireOf } from "./names.js";
import { keyRrsetTypes } from "./verify-rrsig.js";

/** Takes its tokens from the front of the list. @throws RangeError */
type Field = (tokens: string[], record: ZoneRecord) => Uint8Array;

function next(tokens: string[]): string {
  return tokens.shift() ?? invalid();
}

function invalid(): never {
  throw new RangeError("invalid RDATA");
}

function unsigned(value: number, length: number): Buffer {
  const bytes = Buffer.alloc(length);
  bytes.writeUIntBE(Number.isInteger(value) ? value : invalid(), 0, length);
  return bytes;
}

function counted(bytes: Uint8Array, length: number = 1): Buffer {
  return Buffer.concat([unsigned(bytes.length, length), bytes]);
}

function ipv4(text: string): Buffer {
  return isIPv4(text) ? Buffer.from(text.split(".").map(Number)) : invalid();
}

function ipv6(text: string): Buffer {
  if (!isIPv6(text)) invalid();
  const [left = Buffer.of(), right = Buffer.of()] = text.split("::").map((half) => {
    const groups = half === "" ? [] : half.split(":");
    return Buffer.concat(
      groups.map((one) => (isIPv4(one) ? ipv4(one) : unsigned(parseInt(one, 16), 2))),
    );
  });
  return Buffer.concat([left, Buffer.alloc(16 - left.length - right.length), right]);
}

const [u8, u16, u32] = [integer(1), integer(2), integer(4)];
function integer(length: number): Field {
  return (tokens) => unsigned(Number(next(tokens)), length);
}

const units: Readonly<Record<string, number>> = {
  "": 1,
  s: 1,
  m: 60,
  h: 3600,
  d: 86_400,
  w: 604_800,
};
const duration: Field = (tokens) => {
  const parts = [
    ...next(tokens)
      .toLowerCase()
      .matchAll(/(\d+)(\D?)/g),
  ];
  return unsigned(
    parts.reduce((sum, [, count, unit = ""]) => sum + Number(count) * (units[unit] ?? NaN), 0),
    4,
  );
};
const name: Field = (tokens, { origin, line }) => wireOf(exactNameOf(next(tokens), origin, line));
/** The types after RFC 4034's list, and NSEC (RFC 6840 §5.1), keep the case of their names. */
const exactName: Field = (tokens, { origin, line }) =>
  exactWireOf(exactNameOf(next(tokens), origin, line));
const string: Field = (tokens) => counted(unescaped(next(tokens)));
const strings: Field = (tokens) =>
  Buffer.concat(tokens.splice(0).map((one) => counted(unescaped(one))));
const text: Field = (tokens) => unescaped(next(tokens));
const hex: Field = (tokens) => Buffer.from(tokens.splice(0).join(""), "hex");
const base64: Field = (tokens) => Buffer.from(tokens.splice(0).join(""), "base64");
const salt: Field = (tokens) => counted(Buffer.from(next(tokens).replace("-", ""), "hex"));
const base32hex: Field = (tokens) => {
  const bits = next(tokens).replaceAll(/./g, (one) =>
    parseInt(one, 32).toString(2).padStart(5, "0"),
  );
  return counted(Buffer.from((bits.match(/.{8}/g) ?? []).map((one) => parseInt(one, 2))));
};

/** RFC 4034 §4.1.2. */
const typeBitmap: Field = (tokens) => {
  const windows = new Map<number, number[]>();
  const types = tokens.splice(0).map((one) => typeNumber(one) ?? invalid());
  for (const type of types.toSorted((a, b) => a - b)) {
    const [bits, at] = [windows.getOrInsert(type >> 8, []), (type & 0xff) >> 3];
    bits[at] = (bits[at] ?? 0) | (0x80 >> (type & 7));
  }
  return Buffer.concat(
    [...windows].flatMap(([at, bits]) => [Buffer.of(at), counted(Buffer.from(bits))]),
  );
};

/** RFC 9460 §2.1, RFC 9461 and RFC 9540, by number. */
const serviceKeys = "mandatory alpn no-default-alpn port ipv4hint ech ipv6hint dohpath ohttp".split(
  " ",
);
function serviceKey(key: string): number {
  return serviceKeys.includes(key) ? serviceKeys.indexOf(key) : Number(/^key(\d+)$/.exec(key)?.[1]);
}

function serviceValue(key: string, value: Buffer): Uint8Array {
  const list = value.toString("latin1").match(/(?:[^,\\]|\\[^])+/g) ?? [];
  if (key === "mandatory")
    return Buffer.concat(
      list.map((one) => unsigned(serviceKey(one), 2)).toSorted((a, b) => a.compare(b)),
    );
  if (key === "alpn")
    return Buffer.concat(
      list.map((one) => counted(Buffer.from(one.replaceAll(/\\([^])/g, "$1"), "latin1"))),
    );
  if (key === "port") return unsigned(Number(list[0]), 2);
  if (key === "ipv4hint" || key === "ipv6hint")
    return Buffer.concat(list.map(key === "ipv4hint" ? ipv4 : ipv6));
  return key === "ech" ? Buffer.from(value.toString(), "base64") : value;
}

const serviceParameters: Field = (tokens) => {
  const parameters: Buffer[] = [];
  while (tokens.length > 0) {
    const [, key = "", equals, value = ""] = /^([^=]*)(=)?([^]*)$/.exec(next(tokens)) ?? [];
    // A quoted value is a token of its own.
    const bytes = unescaped(equals !== undefined && value === "" ? next(tokens) : value);
    parameters.push(
      Buffer.concat([unsigned(serviceKey(key), 2), counted(serviceValue(key, bytes), 2)]),
    );
  }
  return Buffer.concat(parameters.toSorted((a, b) => a.compare(b)));
};

const syntaxes: readonly (readonly [types: string, ...fields: Field[]])[] = [
  ["A", (tokens) => ipv4(next(tokens))],
  ["AAAA", (tokens) => ipv6(next(tokens))],
  ["NS CNAME DNAME PTR", name],
  ["SOA", name, name, u32, duration, duration, duration, duration],
  ["MX AFSDB KX RT", u16, name],
  ["RP MINFO", name, name],
  ["SRV", u16, u16, u16, name],
  ["NAPTR", u16, u16, string, string, string, name],
  ["TXT SPF HINFO RESINFO WALLET", strings],
  ["CAA", u8, string, text],
  ["URI", u16, u16, text],
  ["DS", u16, u8, u8, hex],
  ["SSHFP", u8, u8, hex],
  ["TLSA SMIMEA", u8, u8, u8, hex],
  ["OPENPGPKEY DHCID", base64],
  ["ZONEMD", u32, u8, u8, hex],
  ["CSYNC", u32, u16, typeBitmap],
  ["NSEC", exactName, typeBitmap],
  ["NSEC3", u8, u8, u16, salt, base32hex, typeBitmap],
  ["NSEC3PARAM", u8, u8, u16, salt],
  ["SVCB HTTPS", u16, exactName, serviceParameters],
];
const fieldsOf = new Map(
  syntaxes.flatMap(([types, ...fields]) => types.split(" ").map((type) => [type, fields] as const)),
);

/** RFC 4034 §6.2 also lists these obsolete types, but a signer that does not know them keeps the case of their names. */
const obsoleteTypes = /^(MD|MF|MB|MG|MR|SIG|PX|NXT|A6)$/;

/** Lowers the case of the names in generic RDATA. In `syntaxes`, only `u16` and `string` precede a `name`. */
function canonical(raw: Buffer, type: string): Buffer {
  if (obsoleteTypes.test(type) && /[A-Z]/.test(raw.toString("latin1"))) invalid();
  let at = 0;
  for (const field of fieldsOf.get(type) ?? []) {
    if (field === name) at += wireOf(nameInWire(raw, at)?.name ?? invalid()).copy(raw, at);
    else at += field === string ? 1 + (raw[at] ?? 0) : 2;
  }
  return raw;
}

/**
 * Undefined for another type, unless it has the generic form of RFC 3597, and for invalid data. The parser is lenient,
 * because a wrong result only makes the RRset's signature fail. @throws HsmError `ERR_INVALID_ARGUMENT`
 */
export function rdataOf(record: ZoneRecord): Buffer | undefined {
  if (keyRrsetTypes.has(record.type)) return keyRdataOf(record);
  const [raw, tokens] = [rawData(record), [...record.data]];
  try {
    if (raw !== undefined) return canonical(raw, record.type);
    const fields = fieldsOf.get(record.type);
    if (fields === undefined) return undefined;
    const rdata = Buffer.concat(fields.map((field) => field(tokens, record)));
    return tokens.length === 0 && rdata.length <= 0xffff ? rdata : undefined;
  } catch (error) {
    if (error instanceof RangeError) return undefined;
    throw error;
  }
}
