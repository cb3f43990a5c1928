/**
 * Parsers for flag values that several commands share.
 *
 * @module
 */
import { isIP } from "node:net";
import { InvalidArgumentError, Option } from "commander";
import { absolute } from "../dns/names.js";
import { memberName } from "../identity/names.js";
import type { TokenPlan } from "../deployment/cluster-plan.js";
import { metricsAddress } from "../metrics/endpoint.js";
import { longestDestroyDelayDays } from "../streams/erasures.js";

export function parseName(text: string): string {
  if (!memberName.test(text)) {
    throw new InvalidArgumentError("expected 1 to 64 letters, digits, _ and -");
  }
  return text;
}

/** Returns the zone name with its final dot. */
export function parseZone(text: string): string {
  const zone = absolute(text, ".");
  if (/^[^\s.]+(\.[^\s.]+)*\.$|^\.$/.test(zone)) return zone;
  throw new InvalidArgumentError("expected a zone name, such as example.com");
}

/** Returns a parser for a decimal number in a range. */
export function integerBetween(least: number, most: number): (text: string) => number {
  return (text) => {
    const number = /^\d+$/.test(text) ? Number(text) : Number.NaN;
    if (number >= least && number <= most) return number;
    throw new InvalidArgumentError(`expected a number from ${least} to ${most}`);
  };
}

const unitSeconds: Readonly<Record<string, number>> = { m: 60, h: 3600, d: 86_400, w: 604_800 };

/** Returns seconds. A number needs its unit, because other flags count in days. */
export function parseDuration(text: string): number {
  if (text === "0") return 0;
  const [, count, unit = ""] = /^(\d{1,9})([smhdw])$/.exec(text) ?? [];
  if (count !== undefined) return Number(count) * (unitSeconds[unit] ?? 1);
  throw new InvalidArgumentError("expected a number with the unit s, m, h, d or w, such as 21d");
}

export function parsePort(text: string): number {
  const port = Number(text);
  if (/^\d{1,5}$/.test(text) && port > 0 && port < 65536) return port;
  throw new InvalidArgumentError("expected a port, 1 to 65535");
}

/** Parses the NATS servers' listen address: an IP address for all of them, or "host" for each one's own. */
export function parseListen(text: string): string {
  if (text === "host" || isIP(text) !== 0) return text;
  throw new InvalidArgumentError('expected an IP address, such as 0.0.0.0, or "host"');
}

export function parseMetrics(text: string): string {
  if (metricsAddress.test(text)) return text;
  throw new InvalidArgumentError("expected a port or address:port, such as 0.0.0.0:9748");
}

export const productionDelayDays = 7;

export function destroyDelayOption(byDefault: number): Option {
  const description =
    "deletion delay: days for which nodes keep the shares of a destroyed key, so that it can be revived";
  return new Option("--destroy-delay <days>", description).default(byDefault).argParser((text) => {
    if (/^\d+(\.\d+)?$/.test(text) && Number(text) <= longestDestroyDelayDays) return Number(text);
    throw new InvalidArgumentError(`expected 0 to ${longestDestroyDelayDays} days`);
  });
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
export function parseToken(text: string, before: readonly TokenPlan[]): readonly TokenPlan[] {
  const [, name, list] = /^([^=]+)=([^=]+)$/.exec(text) ?? [];
  const clients = list?.split(",") ?? [];
  if (name === undefined || ![name, ...clients].every((one) => memberName.test(one))) {
    throw new InvalidArgumentError("expected a token and its clients, such as dns=alice,bob");
  }
  return [...before, { name, clients }];
}

/** Normalises a typed fingerprint for comparison. */
export function bareFingerprint(text: string): string {
  return text.replace(/\s/g, "").toLowerCase();
}

/** The values of a repeatable flag. */
export function collect(value: string, before: readonly string[] = []): string[] {
  return [...before, value];
}
