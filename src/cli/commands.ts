/**
 * Runs a `thsm` command. Exit codes: 0 success, 1 usage error, 2 failure, 3 a check found problems.
 *
 * @module
 */
import { inspect } from "node:util";
import { describeError, ErrorWithLog, HsmError, codeOf, withPath } from "../base/errors.js";
import { oneLine, printable } from "../base/util/one-line.js";
import { limitHeapGrowth } from "../base/process/heap.js";
import { withUserHint } from "../base/process/service-user.js";
import { withFileAdvice } from "../base/process/file-errors.js";
import { withDashedValues } from "./parse.js";
import { addCommands, asksForOverview, createProgram } from "./program.js";
import { rootWriterFlag, serveAsRootWriter } from "./root-writer.js";

// Without these, Node.js prints a stack trace and exits with 1, which means a usage error.
process.on("uncaughtException", (error) => {
  report(error);
  process.exit(2);
});
process.stdout.on("error", (error) => {
  // The reader of a pipe has left, as `head` does. A command with a listener of its own takes that for its end.
  if (codeOf(error) !== "EPIPE") report(withPath(error, "standard output"));
  else if (process.stdout.listenerCount("error") > 1) return;
  process.exit(2);
});
// A lost message is no reason to interrupt a change of keys.
process.stderr.on("error", () => undefined);

export async function runCommand(): Promise<void> {
  if (process.connected && process.argv[2] === rootWriterFlag) return serveAsRootWriter();
  const program = createProgram();
  try {
    const argv = withDashedValues(process.argv);
    const [name] = program.parseOptions(argv.slice(2)).operands;
    await addCommands(program, name, asksForOverview(argv.slice(2)));
    limitHeapGrowth();
    await program.parseAsync(argv);
  } catch (cause) {
    const code = report(cause);
    process.exitCode = 2;
    if (!(await (await import("./explain-failure.js")).explainFailure(code))) process.exit();
  }
}

/** Returns the error's code. */
function report(cause: unknown): string {
  const error = withUserHint(withFileAdvice(cause));
  // A library's error or a quoted log may have several lines. In any other error, a line feed comes from a user's text.
  const escape =
    error instanceof HsmError && !(error instanceof ErrorWithLog) ? oneLine : printable;
  process.stderr.write(`thsm: ${escape(describeError(error))}\n`);
  if (process.argv.includes("--debug") && error instanceof Error)
    process.stderr.write(`${printable(inspect(error))}\n`);
  return codeOf(error);
}
