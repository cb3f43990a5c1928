/**
 * Parsers for flag values that several commands share.
 *
 * @module
 */
import { isIP } from "node:net";
import { InvalidArgumentError } from "commander";
import { absolute, nameInWire, wireOf, withALabels } from "../dns/names.js";
import type { Token } from "../identity/membership.js";
import { memberName } from "../identity/names.js";
import { metricsAddress } from "../base/metrics/endpoint.js";
import { typedSeconds } from "../admin/typed-duration.js";

export function parseName(text: string): string {
  if (!memberName.test(text)) {
    throw new InvalidArgumentError("expected 1 to 64 letters, digits, _ and -");
  }
  return text;
}

/** A slash occurs in reverse zones (RFC 2317). Other punctuation comes from a list, a URL or quotes, unless it is escaped. */
const zoneForm = /^(?:[\w.-]|\b\/\b|\\(?:[01]\d\d|2[0-4]\d|25[0-5]|[ -/:-~]))+$/;

/** Returns the zone name with its final dot, and an internationalised name as A-labels. */
export function parseZone(text: string): string {
  const ascii = withALabels(text.trim());
  const zone = absolute(ascii, ".");
  if (zoneForm.test(ascii) && nameInWire(wireOf(zone), 0)?.name === zone) return zone;
  throw new InvalidArgumentError(
    "expected one zone name, such as example.com, with labels of 1 to 63 characters. Write a special character as \\DDD",
  );
}

/** Parses one value of a repeatable flag that takes words. An empty item may be an unset shell variable. */
export function parseList(text: string, before: readonly string[] = []): string[] {
  const items = text.trim().split(/\s*,\s*|\s+/);
  if (!items.includes("")) return [...new Set([...before, ...items])];
  throw new InvalidArgumentError(
    "an item is empty: remove the extra comma, or set the missing shell variable",
  );
}

/** For a flag that states a complete list. A second one replaces it, and must not add nodes to it. */
export function parseNames(text: string): string[] {
  return parseList(text).map((name) => parseName(name));
}

/** For a filter, in which a label or a prefix would match nothing. */
export function parseKeyId(text: string): string {
  const id = text.trim().toLowerCase();
  if (/^[0-9a-f]{32}$/.test(id)) return id;
  throw new InvalidArgumentError("expected a key's whole id, as thsm key list shows it");
}

/** Returns a parser for a decimal number in a range. */
export function integerBetween(least: number, most: number): (text: string) => number {
  return (text) => {
    const number = /^\d+$/.test(text) ? Number(text) : Number.NaN;
    if (number >= least && number <= most) return number;
    throw new InvalidArgumentError(`expected a number from ${least} to ${most}`);
  };
}

/** Returns seconds. A number needs its unit, because other flags count in days. */
export function parseDuration(text: string): number {
  if (text === "0") return 0;
  const seconds = typedSeconds(text);
  if (seconds !== undefined) return seconds;
  throw new InvalidArgumentError(
    "expected a number with the unit s, m, h, d, w, mo or y, such as 21d",
  );
}

/** Parses the NATS servers' listen address: an IP address for all of them, or "host" for each one's own. */
export function parseListen(text: string): string {
  if (text === "host" || isIP(text) !== 0) return text;
  throw new InvalidArgumentError('expected an IP address, such as 0.0.0.0, or "host"');
}

export function parseMetrics(text: string): string {
  const [, address = "::", port] = metricsAddress.exec(text) ?? [];
  if (Number(port) <= 65_535 && isIP(address.replace(/^\[(.*)\]$/, "$1")) !== 0) return text;
  throw new InvalidArgumentError("expected a port or address:port, such as 0.0.0.0:9748");
}

/** Matches a base64url id or signature that begins with a dash, as one in 64 does. It is longer than any flag. */
const dashedValue = /^-[\w-]{21,}$/;

/**
 * Rewrites the arguments so that an id that begins with a dash is not parsed as flags. A session id is joined
 * to its flag with `=`, and other ids move behind `--`.
 */
export function withDashedValues(argv: readonly string[]): string[] {
  if (argv.includes("--")) return [...argv];
  const [flags, values]: [string[], string[]] = [[], []];
  for (const one of argv) {
    if (!dashedValue.test(one)) flags.push(one);
    else if (flags.at(-1) === "--session") flags.push(`${flags.pop()}=${one}`);
    else values.push(one);
  }
  return values.length === 0 ? flags : [...flags, "--", ...values];
}

/** Parses one value of the repeatable --token flag. */
export function parseToken(text: string, before: readonly Token[]): readonly Token[] {
  const [, name, list = ""] = /^\s*([^=\s]+)\s*=([^=]+)$/.exec(text) ?? [];
  if (name !== undefined) return [...before, { name: parseName(name), clients: parseNames(list) }];
  throw new InvalidArgumentError("expected a token and its clients, such as dns=alice,bob");
}

/** The values of a repeatable flag that takes files or labels, which may contain commas and blanks. */
export function collect(value: string, before: readonly string[] = []): string[] {
  return [...before, value];
}

/** Turns the parser of one value into that of a repeatable flag. */
export function repeatable(
  parse: (text: string) => string,
): (text: string, before?: string[]) => string[] {
  return (text, before = []) => [...before, parse(text)];
}
