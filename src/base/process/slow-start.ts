/** @module Tells the user of a command that its client is still reading the keys. */

/** Without a terminal it prints nothing, because cron would mail the output. */
export function showSlowStart(events: number): void {
  // The command may be showing a progress line, which this one replaces.
  if (process.stderr.isTTY)
    process.stderr.write(`\r\u001B[KReading the keys: ${events} events so far.\n`);
}
