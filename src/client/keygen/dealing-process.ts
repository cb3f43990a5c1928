/** @module A dealing child as its parent sees it: starts it, asks it, ends it. */
import { fork, type ChildProcess } from "node:child_process";
import { join } from "node:path";
import { Writable } from "node:stream";
import type { BackupSubject } from "../../custodians/backup.js";
import { HsmError } from "../../errors.js";
import type { Guard } from "../../keys/backups.js";
import { packageFolder } from "../../package.js";
import type { SealedShare } from "../../streams/deals.js";
import type { Addressee } from "../../streams/sealing.js";
import type { FromDealer, ToDealer } from "./dealer-protocol.js";

/** The program in one file, for the library too: file by file, its start takes ten times as long. */
const childFile = join(packageFolder, "dist/programs/dealer-child.js");

export class DealingProcess {
  readonly #child: ChildProcess;

  /** `files`: open descriptors, or bytes to send through a pipe. The child reads them as 4, 5 … */
  constructor(files: readonly (number | Uint8Array)[] = []) {
    const descriptors = files.map((file) => (typeof file === "number" ? file : "pipe"));
    this.#child = fork(childFile, [], {
      serialization: "advanced",
      // The child needs nothing else of our environment, and has nothing to say but over the pipe.
      env: { THSM_ARITHMETIC: process.env["THSM_ARITHMETIC"] },
      execArgv: [],
      stdio: ["ignore", "ignore", "ignore", "ipc", ...descriptors],
    });
    for (const [index, file] of files.entries()) {
      const pipe = this.#child.stdio[4 + index];
      // Unlike a message, a pipe leaves no copy in this process. A child that fails to read is reported by #answer.
      if (typeof file !== "number" && pipe instanceof Writable)
        pipe.on("error", () => undefined).end(file);
    }
    this.#child.setMaxListeners(0);
    // A child that cannot be started or spoken to: whoever waits for it is told by #answer.
    this.#child.on("error", () => this.#child.kill("SIGKILL"));
  }

  get isAlive(): boolean {
    const { connected, exitCode, signalCode } = this.#child;
    return connected && exitCode === null && signalCode === null;
  }

  /**
   * A party's share, sealed.
   * @throws HsmError `ERR_INVALID_MESSAGE` when its one-time key is none, `ERR_ABORTED`,
   * `ERR_KEY_ABANDONED` when the child has ended
   */
  async seal(to: Addressee, signal: AbortSignal): Promise<SealedShare> {
    const { sealingKey } = to;
    const said = await this.ask({ op: "seal", to }, signal, (message) => {
      if (message.op === "sealed" && message.sealed.sealingKey === sealingKey) return message;
      return message.op === "unsealable" && message.sealingKey === sealingKey ? message : undefined;
    });
    if (said.op === "sealed") return said.sealed;
    throw new HsmError("ERR_INVALID_MESSAGE", `${to.node} sent an invalid one-time encryption key`);
  }

  /**
   * The key that it has dealt, sealed to custodians: a file's bytes, nothing secret.
   * @throws HsmError `ERR_UNSUPPORTED_MECHANISM`, `ERR_ABORTED`, `ERR_KEY_ABANDONED`
   */
  async backUp(
    subject: Omit<BackupSubject, "publicKey">,
    guard: Guard,
    signal: AbortSignal,
  ): Promise<Uint8Array> {
    return await this.ask({ op: "back-up", subject, guard }, signal, (message) =>
      message.op === "backed-up" ? message.file : undefined,
    );
  }

  /** Ends the child, and with it every copy of the private key. */
  end(): void {
    this.#child.kill("SIGKILL");
  }

  protected onMessage(listener: (message: FromDealer) => void): void {
    this.#child.on("message", listener);
  }

  protected tell(message: ToDealer): void {
    // A failure is an "error" event.
    if (this.#child.connected) this.#child.send(message);
  }

  /** Resolves with what `pick` finds in the child's words from now on. */
  protected async ask<T>(
    message: ToDealer,
    signal: AbortSignal,
    pick: (message: FromDealer) => T | undefined,
  ): Promise<T> {
    const answer = this.#answer(signal, pick);
    this.tell(message);
    return await answer;
  }

  #answer<T>(signal: AbortSignal, pick: (message: FromDealer) => T | undefined): Promise<T> {
    return new Promise((resolve, reject) => {
      const leave = (): void => {
        this.#child.off("message", receive).off("exit", die).off("error", die);
        signal.removeEventListener("abort", abort);
      };
      const fail = (error: HsmError): void => {
        leave();
        reject(error);
      };
      const receive = (message: FromDealer): void => {
        if (message.op === "failed") {
          fail(new HsmError(message.code, message.message));
          return;
        }
        const picked = pick(message);
        if (picked === undefined) return;
        leave();
        resolve(picked);
      };
      const die = (): void => {
        fail(new HsmError("ERR_KEY_ABANDONED", "the dealer process exited unexpectedly"));
      };
      const abort = (): void => {
        fail(new HsmError("ERR_ABORTED", "key generation was cancelled"));
      };
      this.#child.on("message", receive).on("exit", die).on("error", die);
      signal.addEventListener("abort", abort);
      if (!this.isAlive) die();
      else if (signal.aborted) abort();
    });
  }
}
