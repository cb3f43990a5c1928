/**
 * Runs a row: shows its progress, prints its results, sets the exit code, and closes what it has opened. Results go to
 * stdout, and everything else to stderr.
 *
 * @module
 */
// oxlint-disable-next-line no-restricted-imports -- Only for standard output.
import { writeFileSync } from "node:fs";
import { reasonOf } from "../base/errors.js";
import { printMessage } from "../base/process/terminal.js";
import { escapeJson, printable } from "../base/util/one-line.js";
import { showProgress, type Progress } from "./progress.js";
import type { Context, GlobalOptions, Result, Row } from "./row.js";

export async function runRow(
  row: Row,
  input: object,
  options: GlobalOptions & Pick<Context, "givenFlags">,
): Promise<void> {
  const ended = Promise.withResolvers<void>();
  const loans: Promise<void>[] = [];
  let line: Progress | undefined;
  const context: Context = {
    ...options,
    progress: (text) => (line ??= showProgress()).update(text),
    endProgress(text) {
      line?.end(text);
      line = undefined;
    },
    report(result) {
      context.endProgress(result.ending ?? "ended");
      print(options, result);
      for (const note of result.notes ?? []) printMessage(note);
      if (result.hasFailed === true) process.exitCode = 2;
      else if (result.isClean === false) process.exitCode ||= 3;
    },
    hold: (lend) =>
      new Promise((resolve, reject) => {
        const loan = lend((resource) => {
          resolve(resource);
          return ended.promise;
        });
        loan.catch(reject);
        loans.push(loan);
      }),
  };
  try {
    context.report((await row.run(input, context)) ?? {});
  } finally {
    context.endProgress("failed");
    ended.resolve();
    await Promise.all(loans);
  }
}

/** With --quiet, it prints only if the command fails. */
export function print(options: GlobalOptions, result: Result): void {
  const answer = formatResult(options, result);
  if (answer === "") return;
  if (options.quiet !== true) {
    process.stdout.write(answer);
    return;
  }
  process.once("exit", (code) => {
    try {
      if (code !== 0) writeFileSync(process.stdout.fd, answer);
    } catch (error) {
      printMessage(`thsm: cannot write to standard output: ${reasonOf(error)}`);
    }
  });
}

/** Returns an empty text if the result has nothing for the chosen format. */
export function formatResult({ json }: GlobalOptions, { value, text }: Result): string {
  if (json === true) return value === undefined ? "" : `${escapeJson(JSON.stringify(value))}\n`;
  return text === undefined ? "" : `${printable([text].flat().join("\n"))}\n`;
}

/** Aborts on SIGINT, SIGTERM or SIGHUP, so that the running operation can clean up. */
export function untilInterrupted(): AbortSignal {
  const interrupted = new AbortController();
  const interrupt = (): void => interrupted.abort();
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.once(signal, interrupt);
  return interrupted.signal;
}
