/** @module BIND's K*.private files, format v1.x, as BIND, ldns and PowerDNS write them. Runs only in the dealer process. */
import { curveWith, namedCurves } from "../../dns/ecdsa-curves.js";
import { rsaAlgorithms } from "../../dns/master-file.js";
import { algorithmName, algorithmNumber } from "../../dns/names.js";
import { ellipticKeyIn, type EllipticKey } from "./elliptic-key.js";
import { damaged, tokenReference, unsupported } from "./key-refusals.js";
import { numberIn, requireKey, rsaKeyOf, type KeyInFile } from "./private-key.js";

const ellipticKinds: ReadonlyMap<number, EllipticKey["kind"]> = new Map([
  ...namedCurves.map(({ dnssec, algorithm }) => [dnssec, algorithm] as const),
  [15, "ed25519"],
]);

export function isBindKey(text: string): boolean {
  return /Private-key-format[ \t]*:/i.test(text);
}

/** `text` has LF line ends. @throws HsmError */
export function bindKey(text: string): KeyInFile {
  const fields = fieldsOf(text);
  // The rest of the line is not quoted: in a file without line ends, it is the key.
  const format = /^v\d{1,3}\.\d{1,3}/i.exec(fields.get("private-key-format") ?? "")?.[0];
  if (format === undefined) throw damaged("the field Private-key-format is invalid");
  if (!/^v1\./i.test(format)) throw damaged(`its format is ${format}, not v1.2 or v1.3`);
  const algorithm = algorithmIn(fields);
  if (algorithm === undefined) throw damaged("the field Algorithm is missing or invalid");
  const kind = ellipticKinds.get(algorithm);
  if (kind === undefined && !rsaAlgorithms.has(algorithm)) {
    throw unsupported(`of algorithm ${algorithmName(algorithm).replace("algorithm ", "")}`);
  }
  if (fields.has("label") || fields.has("engine")) throw tokenReference();
  const base64 = (name: string): string => {
    const value = fields.get(name.toLowerCase())?.replaceAll(/\s/g, "") ?? "";
    if (value === "") throw damaged(`the field ${name} is missing`);
    if (/^[A-Za-z0-9+/]+={0,2}$/.test(value)) return value;
    throw damaged(`the field ${name} is not valid base64`);
  };
  if (kind !== undefined) {
    return { ...requireKey(ellipticKeyIn(kind, base64("PrivateKey"))), algorithm };
  }
  const number = (name: string): bigint => numberIn(base64(name));
  const key = rsaKeyOf({
    modulus: number("Modulus"),
    publicExponent: number("PublicExponent"),
    privateExponent: number("PrivateExponent"),
    p: number("Prime1"),
    q: number("Prime2"),
  });
  return { ...key, algorithm };
}

function algorithmIn(fields: ReadonlyMap<string, string>): number | undefined {
  return algorithmNumber(/^[\w-]{1,40}/.exec(fields.get("algorithm") ?? "")?.[0] ?? "");
}

/** Base64 characters of an elliptic-curve key. Before the field Algorithm, assumes the longest. */
function secretCharacters(algorithm: number | undefined): number {
  const longest = Math.max(...namedCurves.map(({ numberLength }) => numberLength));
  const bytes =
    algorithm === undefined ? longest : (curveWith("dnssec", algorithm)?.numberLength ?? 32);
  return 4 * Math.ceil(bytes / 3);
}

/** Values by lower-case name. */
function fieldsOf(text: string): Map<string, string> {
  const fields = new Map<string, string>();
  let last: string | undefined;
  let isComplete = false;
  let least = secretCharacters(undefined);
  for (const whole of text.split("\n")) {
    const line = (whole.split(/[;#]/, 1)[0] ?? "").trim();
    if (line === "") continue;
    const [, name, rest = ""] = /^([A-Za-z][\w-]{0,40})\s*:(.*)$/s.exec(line) ?? [];
    const value = last === undefined ? "" : (fields.get(last) ?? "");
    if (name !== undefined) {
      last = name.toLowerCase();
      if (fields.has(last)) throw damaged(`the field ${name} appears twice`);
      fields.set(last, rest.trim());
      if (last === "algorithm") least = secretCharacters(algorithmIn(fields));
    } else if (last !== undefined && continuesValue(line, value.length, least, isComplete)) {
      fields.set(last, value + line);
    } else last = undefined;
    // A P-384 key has no padding. One with a leading zero byte is longer, and begins with A.
    const secret = last === "privatekey" ? (fields.get(last) ?? "") : "";
    isComplete = line.endsWith("=") || (secret.length === 64 && /^[^A]\S+$/.test(secret));
  }
  return fields;
}

/**
 * Whether a line without a field name is the rest of a wrapped number, and not a remark. In doubt it is part of the
 * number: an ECDSA key that has lost its end would silently be another key.
 */
function continuesValue(line: string, length: number, least: number, isComplete: boolean): boolean {
  if (isComplete) return line === "=";
  return length % 4 !== 0 || length < least || /^[A-Za-z0-9+/=]+$/.test(line);
}
