/**
 * @module Canonical forms of domain names (RFC 1035 §5.1, RFC 4343), record types (IANA's registry, RFC 3597
 * §5) and DNSSEC algorithms (RFC 4034, appendix A). Each has several spellings, and none of them may hide a
 * signature from an audit.
 */
import { domainToASCII } from "node:url";

/** An internationalised name as A-labels, or "" if it is invalid. Any other text is returned as it is. */
export function withALabels(name: string): string {
  const isInternational = /\P{ASCII}/u.test(name) && /^[\p{L}\p{M}\p{N}.。_-]+$/u.test(name);
  return isInternational ? domainToASCII(name) : name;
}

/** Characters that are special in a master file, and must be escaped within a label. */
const special = /["().;\\@$]/;

/** A name with its origin, lower-case, absolute, and escaped only where it must be. */
export function absolute(name: string, origin: string): string {
  if (name === "@") return origin;
  const labels = labelsOf(name);
  // Only an empty label at the end makes a name absolute; an escaped dot there belongs to its label.
  const isAbsolute = labels.at(-1) === "";
  const text = (isAbsolute ? labels.slice(0, -1) : labels).join(".");
  if (isAbsolute) return `${text}.`;
  return origin === "." ? `${text}.` : `${text}.${origin}`;
}

/** Almost every name has only these characters, which need no escaping. */
const plainName = /^[a-z\d_.-]*$/;

function labelsOf(name: string): string[] {
  if (plainName.test(name)) return name.split(".");
  const labels = [""];
  const token = /\\(\d{3})|\\([^])|([^])/gu;
  for (const [, code, escaped, plain] of name.matchAll(token)) {
    if (plain === ".") {
      labels.push("");
      continue;
    }
    const character = code === undefined ? (escaped ?? plain ?? "") : String.fromCharCode(+code);
    labels.push(`${labels.pop()}${labelText(character)}`);
  }
  return labels;
}

/** Only ASCII letters are case-insensitive (RFC 4343). */
function labelText(character: string): string {
  if (character >= "A" && character <= "Z") return character.toLowerCase();
  if (special.test(character)) return `\\${character}`;
  if (character > " " && character <= "~") return character;
  return [...Buffer.from(character, character > "\u00ff" ? "utf8" : "latin1")]
    .map((byte) => `\\${String(byte).padStart(3, "0")}`)
    .join("");
}

/** In wire form (RFC 1035 §2.3.4). */
export const maxNameBytes = 255;

/** Reads the wire-format name at `at`, and returns it with its end offset. Undefined if it is malformed. */
export function nameInWire(data: Buffer, at: number): { name: string; end: number } | undefined {
  const end = nameEnd(data, at);
  if (end === undefined || end - at > maxNameBytes) return undefined;
  let name = "";
  for (let next = at; next < end - 1; next += 1 + (data[next] ?? 0)) {
    const label = data.toString("latin1", next + 1, next + 1 + (data[next] ?? 0));
    name += `${label.replaceAll(/[^a-z\d-]/g, labelText)}.`;
  }
  return { name: name === "" ? "." : name, end };
}

/**
 * The end offset of the labels at `at`, without a limit on their total length. Undefined if they are
 * malformed.
 */
export function nameEnd(data: Buffer, at: number): number | undefined {
  for (let next = at; next < data.length;) {
    const length = data[next] ?? 0;
    if (length === 0) return next + 1;
    // Names in these records are not compressed (RFC 4034 §3.1.7).
    if (length > 63) return undefined;
    next += 1 + length;
  }
  return undefined;
}

/** The labels of an absolute name, without the root's. */
export function labelsIn(name: string): string[] {
  return labelsOf(name).filter((label) => label !== "");
}

/** A domain name in lower-case wire format. */
export function wireOf(name: string): Buffer {
  return exactWireOf(absolute(name, "."));
}

/** An absolute name in wire format, in the case that it has. */
export function exactWireOf(name: string): Buffer {
  const labels = [...(name.match(/(?:[^.\\]|\\[^])+/g) ?? []), ""].map(unescaped);
  return Buffer.concat(labels.flatMap((label) => [Uint8Array.of(label.length), label]));
}

/** Resolves the escapes of RFC 1035 §5.1. */
export function unescaped(text: string): Buffer {
  const bytes = Buffer.from(text).toString("latin1");
  const plain = bytes.replaceAll(
    /\\(?:(\d{3})|([^]))/g,
    (_, code?: string, character: string = "") =>
      code === undefined ? character : String.fromCharCode(Number(code)),
  );
  return Buffer.from(plain, "latin1");
}

const types: ReadonlyMap<number, string> = new Map(
  `1 A 2 NS 3 MD 4 MF 5 CNAME 6 SOA 7 MB 8 MG 9 MR 10 NULL 11 WKS 12 PTR 13 HINFO 14 MINFO 15 MX 16 TXT 17 RP 18 AFSDB 19 X25
20 ISDN 21 RT 22 NSAP 23 NSAP-PTR 24 SIG 25 KEY 26 PX 27 GPOS 28 AAAA 29 LOC 30 NXT 31 EID 32 NIMLOC 33 SRV 34 ATMA 35 NAPTR
36 KX 37 CERT 38 A6 39 DNAME 40 SINK 42 APL 43 DS 44 SSHFP 45 IPSECKEY 46 RRSIG 47 NSEC 48 DNSKEY 49 DHCID 50 NSEC3
51 NSEC3PARAM 52 TLSA 53 SMIMEA 55 HIP 56 NINFO 57 RKEY 58 TALINK 59 CDS 60 CDNSKEY 61 OPENPGPKEY 62 CSYNC 63 ZONEMD 64 SVCB
65 HTTPS 66 DSYNC 67 HHIT 68 BRID 99 SPF 104 NID 105 L32 106 L64 107 LP 108 EUI48 109 EUI64 256 URI 257 CAA 258 AVC 259 DOA
260 AMTRELAY 261 RESINFO 262 WALLET 263 CLA 264 IPN 32768 TA 32769 DLV`
    .match(/\d+ \S+/g)
    ?.map((pair) => pair.split(" "))
    .map(([number, name = ""]) => [Number(number), name]),
);

const typeNumbers = new Map([...types].map(([number, name]) => [name, number]));

/** A record type in its usual spelling: `TYPE1` is `A`. */
export function typeName(text: string): string {
  const [, number] = /^TYPE(\d{1,5})$/i.exec(text) ?? [];
  return number === undefined ? text.toUpperCase() : typeOf(Number(number));
}

/** Parses a record type's mnemonic, or its generic form such as `TYPE1`. */
export function typeNumber(text: string): number | undefined {
  const [, digits] = /^TYPE(\d{1,5})$/i.exec(text) ?? [];
  if (digits !== undefined) return Number(digits) <= 0xffff ? Number(digits) : undefined;
  return typeNumbers.get(text.toUpperCase());
}

export function typeOf(number: number): string {
  return types.get(number) ?? `TYPE${number}`;
}

/** The IANA mnemonic first, then the aliases that programs use. */
const algorithms: ReadonlyMap<number, readonly string[]> = new Map([
  [1, ["RSAMD5"]],
  [2, ["DH"]],
  [3, ["DSA"]],
  [5, ["RSASHA1"]],
  [6, ["DSA-NSEC3-SHA1", "NSEC3DSA"]],
  [7, ["RSASHA1-NSEC3-SHA1", "NSEC3RSASHA1"]],
  [8, ["RSASHA256"]],
  [10, ["RSASHA512"]],
  [12, ["ECC-GOST", "ECCGOST"]],
  [13, ["ECDSAP256SHA256"]],
  [14, ["ECDSAP384SHA384"]],
  [15, ["ED25519"]],
  [16, ["ED448"]],
  [17, ["SM2SM3"]],
  [23, ["ECC-GOST12"]],
  [252, ["INDIRECT"]],
  [253, ["PRIVATEDNS"]],
  [254, ["PRIVATEOID"]],
]);

/** Parses an algorithm's number or mnemonic. Undefined if the text is neither. */
export function algorithmNumber(text: string): number | undefined {
  if (/^\d{1,3}$/.test(text)) return Number(text) <= 255 ? Number(text) : undefined;
  const name = text.toUpperCase();
  return [...algorithms].find(([, names]) => names.includes(name))?.[0];
}

export function algorithmName(number: number): string {
  return algorithms.get(number)?.[0] ?? `algorithm ${number}`;
}

/** keymgr takes a leading hyphen for an option. `--` does not help, because Knot 3.6 takes that for the zone. */
export function keymgrZone(zone: string): string {
  return zone.replace(/^-/, "\\045");
}
