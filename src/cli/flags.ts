/** @module The kinds of flags, and the parameters that several groups of commands share. */
import { InvalidArgumentError } from "commander";
import { longestDestroyDelayDays } from "../streams/wire/erasures.js";
import { integerBetween, parseList, parseZone } from "./parse.js";
import type { Parsed } from "./row.js";
import { maxCustodians } from "../identity/custodian.js";
import { typedSeconds } from "../admin/typed-duration.js";
import { parseSeconds } from "../base/util/durations.js";

export const keyArgument = { "<key>": "the key's label, id, id prefix or CKA_ID" };
export const backupsArgument = { "<backups...>": "backup files, or directories that contain them" };
export const tokenFlag = { "--token <name>": "search only this token" };

/** The flags that write the section `[keys]` of cluster.toml. */
export const custodianFlags: {
  "--custodians <files...>": string;
  "--custodian-threshold <m>": Parsed<number>;
} = {
  "--custodians <files...>":
    "all custodians (NAME.custodian.toml files) for the backups of new keys",
  "--custodian-threshold <m>": {
    help: "lowest number of custodians that such a backup must need (initially 2)",
    parse: integerBetween(2, maxCustodians),
  },
};

export function listFlag(help: string): Parsed<string[]> {
  return { help, parse: parseList };
}

export function zoneFlag(help: string): Parsed<string> {
  return { help, parse: parseZone, repeated: "refuse" };
}

const units = { seconds: 1, minutes: 60, hours: 3600, days: 86_400 } as const;
type Unit = keyof typeof units;

/** A flag whose value counts in `unit`, as a bare number does. That value can have a fraction. */
export function durationFlag(
  help: string,
  unit: Unit,
  least: number,
  most: number,
): Parsed<number> {
  return {
    help: `${help}; in ${unit}, or with a unit such as ${unit === "days" ? "2w" : "2h"}`,
    parse(text) {
      const count = countOf(text, unit);
      if (count >= least && count <= most) return count;
      throw new InvalidArgumentError(
        `expected ${least} to ${most} ${unit}, as a number or with the unit s, m, h, d or w`,
      );
    },
  };
}

export function destroyDelayFlag(days: number): Parsed<number> & { default: number } {
  const help =
    "deletion delay: how long nodes keep the shares of a destroyed key, so that it can be revived";
  return { ...durationFlag(help, "days", 0, longestDestroyDelayDays), default: days };
}

/** NaN if the text is no duration. */
export function countOf(text: string, unit: Unit): number {
  if (/^\d+(\.\d+)?$/.test(text)) return Number(text);
  // Only a flag that counts days could mean months by `m`, which `typedSeconds` warns of.
  const seconds = unit === "days" ? typedSeconds(text) : parseSeconds(text);
  return (seconds ?? Number.NaN) / units[unit];
}
