/**
 * Standard output for a command that must know whether a line was written.
 *
 * @module
 */
// oxlint-disable-next-line no-restricted-imports -- Only for standard output.
import { fdatasyncSync, fstatSync, writeFileSync } from "node:fs";
import { codeOf, HsmError, reasonOf } from "../errors.js";

export class ConfirmedOutput {
  readonly #isFile: boolean = fstatSync(process.stdout.fd).isFile();

  /**
   * Waits for as long as the reader needs. False if the reader has closed the pipe, or `signal` ends the wait.
   * @throws HsmError `ERR_INVALID_ARGUMENT`
   */
  async write(text: string, signal: AbortSignal): Promise<boolean> {
    try {
      if (!this.#isFile) return await toStream(text, signal);
      // `process.stdout` ignores a short write to a file, which a full disk causes.
      writeFileSync(process.stdout.fd, text);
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
  const text = `cannot write to standard output: ${reasonOf(cause)}`;
  return new HsmError("ERR_INVALID_ARGUMENT", text, { cause });
}
