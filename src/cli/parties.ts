/**
 * The --parties and --threshold flags of `thsm dev up`.
 *
 * @module
 */
import { type Command } from "commander";
import { maxParties } from "../util/threshold.js";
import { integerBetween } from "./parse.js";

export function withParties(command: Command): Command {
  return command
    .option("--parties <n>", "number of nodes", integerBetween(2, maxParties), 5)
    .option(
      "--threshold <k>",
      "number of nodes needed to sign (default: a majority)",
      integerBetween(2, maxParties),
    );
}
