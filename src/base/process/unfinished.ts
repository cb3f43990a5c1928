/** @module Keeps a program from ending silently when it waits for something that can no longer happen. */

/** Node.js exits with code 13, and may print nothing, if the event loop runs empty during a top-level await. */
export async function runToEnd(program: string, main: () => Promise<unknown>): Promise<void> {
  const report = (): void => {
    process.stderr.write(
      `${program}: stopped before it had finished, because an input or a connection ended without an answer: try again, and run thsm doctor if it happens again (ERR_ABORTED)\n`,
    );
    process.exit(2);
  };
  process.once("beforeExit", report);
  try {
    await main();
  } finally {
    process.off("beforeExit", report);
  }
}
