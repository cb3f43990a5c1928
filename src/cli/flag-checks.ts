/** @module Finds flags that have no effect. Most cause only a warning, so that existing scripts keep working. */
import type { Command, Option } from "commander";
import { printWarning } from "../base/process/terminal.js";
import { pathOf } from "./help.js";
import { UsageError, type Parameter } from "./row.js";

/** A flag on the command line. */
export interface GivenFlag {
  readonly flag: Parameter;
  readonly option: Option;
  readonly value: unknown;
}

export function warnOfUnusedFlag(flag: string, condition: string): void {
  printWarning(`${flag} has no effect ${condition}`);
}

/** Scripts put the same --config in front of every command. */
export function warnOfUnusedConfig(command: Command, given: readonly GivenFlag[]): void {
  if (given.some(({ flag }) => flag.needsConfig)) return;
  const own = command.options.find(({ long }) => long === "--as" || long === "--cluster");
  const hint = own === undefined ? "" : `: use ${own.long}`;
  warnOfUnusedFlag("--config", `on ${pathOf(command)}${hint}`);
}

/** The last value of a repeated flag counts, and scripts override defaults that way. @throws UsageError */
export function checkRepeatedFlags(given: readonly GivenFlag[]): void {
  for (const { flag, option, value } of given) {
    const { long = "", short, required: takesValue } = option;
    if (!takesValue || (Array.isArray(value) && flag.repeated === undefined)) continue;
    const values = process.argv.flatMap((one, i) => {
      if (one === short || one === long) return process.argv[i + 1];
      return one.startsWith(`${long}=`) ? one.slice(long.length + 1) : [];
    });
    if (new Set(values).size < 2) continue;
    if (flag.repeated === "refuse")
      throw new UsageError(`${long} takes one value: specify it once`);
    printWarning(`${long} is repeated, and only its last value counts`);
  }
}
