/**
 * The --parties and --threshold flags of `thsm init` and `thsm dev up`.
 *
 * @module
 */
import { type Command } from "commander";
import { HsmError } from "../errors.js";
import { isValidThreshold, majorityOf, maxParties } from "../util/threshold.js";
import { integerBetween } from "./parse.js";

export interface PartiesFlags {
  readonly parties: number;
  readonly threshold?: number;
}

export function withParties(command: Command): Command {
  return command
    .option("--parties <n>", "number of nodes", integerBetween(2, maxParties), 5)
    .option(
      "--threshold <k>",
      "number of nodes needed to sign (default: a majority)",
      integerBetween(2, maxParties),
    );
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` unless the threshold is a majority of the parties, and at most all */
export function chooseThreshold({ parties, threshold }: PartiesFlags): number {
  const chosen = threshold ?? majorityOf(parties);
  if (isValidThreshold(chosen, parties)) return chosen;
  throw new HsmError(
    "ERR_INVALID_ARGUMENT",
    `threshold ${chosen} of ${parties} is invalid: it must be more than half of the nodes, and at most all of them`,
  );
}
