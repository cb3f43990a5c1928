/**
 * Runs a `thsm` command. Exit codes: 0 success, 1 usage error, 2 failure, 3 a check found problems.
 *
 * @module
 */
import { inspect } from "node:util";
import { describeError, ErrorWithLog, HsmError, codeOf } from "../errors.js";
import { oneLine, printable } from "../util/one-line.js";
import { withUserHint } from "../process/service-user.js";
import { withFileAdvice } from "../process/file-errors.js";
import { withDashedValues, withHelp } from "./parse.js";
import { addCommands, createProgram } from "./program.js";

export async function runCommand(): Promise<void> {
  const program = createProgram();
  try {
    const argv = withDashedValues(process.argv);
    const [name] = program.parseOptions(argv.slice(2)).operands;
    await addCommands(program, name);
    await program.parseAsync(program.getOptionValue("helpAll") === true ? withHelp(argv) : argv);
  } catch (cause) {
    const error = withUserHint(withFileAdvice(cause));
    // A library's error or a quoted log may have several lines. In any other error, a line feed comes from a user's text.
    const escape =
      error instanceof HsmError && !(error instanceof ErrorWithLog) ? oneLine : printable;
    process.stderr.write(`thsm: ${escape(describeError(error))}\n`);
    if (program.opts<{ debug?: boolean }>().debug === true && error instanceof Error) {
      process.stderr.write(`${printable(inspect(error))}\n`);
    }
    process.exitCode = 2;
    if (!(await (await import("./explain-failure.js")).explainFailure(codeOf(error))))
      process.exit();
  }
}
