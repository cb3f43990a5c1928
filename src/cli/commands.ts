/**
 * @module Runs a command of `thsm`. Exit codes: 0 done, 1 wrong usage, 2 failed, 3 the audit found
 * something.
 */
import { inspect } from "node:util";
import { describeError } from "../errors.js";
import { oneLine } from "../one-line.js";
import { withDashedValues } from "./parse.js";
import { addCommands, createProgram } from "./program.js";

const program = createProgram();

try {
  const argv = withDashedValues(process.argv);
  const [name] = program.parseOptions(argv.slice(2)).operands;
  await addCommands(program, name);
  await program.parseAsync(argv);
} catch (error) {
  // Some libraries' errors are several lines.
  const lines = describeError(error).split("\n").map(oneLine);
  process.stderr.write(`thsm: ${lines.join("\n")}\n`);
  if (program.opts<{ debug?: boolean }>().debug === true && error instanceof Error) {
    process.stderr.write(`${inspect(error)}\n`);
  }
  process.exitCode = 2;
}
