/**
 * Standard output for a command that must know whether a line was written.
 *
 * @module
 */
// oxlint-disable-next-line no-restricted-imports -- Only for standard output.
import { closeSync, fdatasyncSync, fstatSync, openSync, readSync, writeFileSync } from "node:fs";
import { codeOf, wrapError, type HsmError } from "../base/errors.js";

export class ConfirmedOutput {
  readonly #isFile: boolean = fstatSync(process.stdout.fd).isFile();
  /** Ends the line that a full disk or a crash has cut. The next entry would otherwise become part of it. */
  #prefix: string = this.#isFile && !endsWithLine() ? "\n" : "";

  /**
   * Waits for as long as the reader needs. False if the reader has closed the pipe, or `signal` ends the wait.
   * @throws HsmError `ERR_INVALID_ARGUMENT`
   */
  async write(text: string, signal: AbortSignal): Promise<boolean> {
    try {
      if (!this.#isFile) return await toStream(text, signal);
      // `process.stdout` ignores a short write to a file, which a full disk causes.
      writeFileSync(process.stdout.fd, this.#prefix + text);
      this.#prefix = "";
      return true;
    } catch (cause) {
      if (codeOf(cause) === "EPIPE") return false;
      throw unwritable(cause);
    }
  }

  /** Makes what was written to a file survive a power failure. @throws HsmError `ERR_INVALID_ARGUMENT` */
  sync(): void {
    try {
      if (this.#isFile) fdatasyncSync(process.stdout.fd);
    } catch (cause) {
      throw unwritable(cause);
    }
  }
}

/** A file that cannot be read counts as cut, because an empty line loses nothing. */
function endsWithLine(): boolean {
  const { size } = fstatSync(process.stdout.fd);
  const last = Buffer.alloc(1);
  try {
    const file = openSync("/proc/self/fd/1", "r");
    readSync(file, last, 0, 1, size - 1);
    closeSync(file);
  } catch {
    // `last` stays zero.
  }
  return size === 0 || last.includes("\n");
}

function toStream(text: string, signal: AbortSignal): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const giveUp = (): void => resolve(false);
    signal.addEventListener("abort", giveUp, { once: true });
    process.stdout.write(text, (error) => {
      signal.removeEventListener("abort", giveUp);
      if (error) reject(error);
      else resolve(true);
    });
  });
}

function unwritable(cause: unknown): HsmError {
  return wrapError("ERR_INVALID_ARGUMENT", "cannot write to standard output", cause);
}
