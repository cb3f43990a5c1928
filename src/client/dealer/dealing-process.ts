/** @module The parent's handle on a dealer process: starts it, sends it requests, and kills it. */
import { fork, type ChildProcess } from "node:child_process";
import { join } from "node:path";
import { Writable } from "node:stream";
import type { BackupSubject } from "../../keys/custodians/backup.js";
import { HsmError } from "../../base/errors.js";
import type { CustodianSet } from "../../keys/key-record.js";
import { packageFolder } from "../../base/package.js";
import type { PublicRecord } from "../../scheme/index.js";
import type { EncryptedShare } from "../../streams/wire/deals.js";
import type { Addressee } from "../../streams/wire/sealing.js";
import type { FromDealer, ToDealer } from "./protocol.js";
import { isImpersonating } from "../../base/process/users.js";

/** The library also uses the bundled program, which starts ten times as fast as the separate modules. */
const childFile = join(packageFolder, "dist/programs/dealer-child.js");

export class DealingProcess {
  readonly #child: ChildProcess;

  /** `files`: open descriptors, or bytes to send through a pipe. The child reads them as 4, 5 … */
  constructor(files: readonly (number | Uint8Array)[] = []) {
    const descriptors = files.map((file) => (typeof file === "number" ? file : "pipe"));
    this.#child = fork(childFile, [], {
      serialization: "advanced",
      // The child needs no other environment variable, and communicates only over IPC.
      env: { THSM_ARITHMETIC: process.env["THSM_ARITHMETIC"] },
      execArgv: [],
      // The client's user must not reach root's terminal through the child.
      detached: isImpersonating(),
      stdio: ["ignore", "ignore", "ignore", "ipc", ...descriptors],
    });
    for (const [index, file] of files.entries()) {
      const pipe = this.#child.stdio[4 + index];
      // Unlike a message, a pipe leaves no copy in this process. A child that fails to read is reported by #answer.
      if (typeof file !== "number" && pipe instanceof Writable)
        pipe.on("error", () => undefined).end(file);
    }
    this.#child.setMaxListeners(0);
    // If the child cannot be started or reached, #answer reports that to the pending requests.
    // A failed kill() emits this event too.
    this.#child.on("error", () => undefined).once("error", () => this.#child.kill("SIGKILL"));
  }

  get isAlive(): boolean {
    const { connected, exitCode, signalCode } = this.#child;
    return connected && exitCode === null && signalCode === null;
  }

  /**
   * Deals the key that the child holds or is generating, and returns its public record.
   * @throws HsmError `ERR_INTERNAL`; `ERR_ABORTED`; `ERR_KEY_ABANDONED` if the child has exited
   */
  async deal(parties: number, threshold: number, signal: AbortSignal): Promise<PublicRecord> {
    return await this.ask({ op: "deal", parties, threshold }, signal, (message) =>
      message.op === "dealt" ? message.record : undefined,
    );
  }

  /**
   * Returns a party's encrypted share.
   * @throws HsmError `ERR_INVALID_MESSAGE` if the party's one-time key is invalid; `ERR_ABORTED`;
   * `ERR_KEY_ABANDONED` if the child has exited
   */
  async seal(to: Addressee, signal: AbortSignal): Promise<EncryptedShare> {
    const { sealingKey } = to;
    const reply = await this.ask({ op: "seal", to }, signal, (message) => {
      if (message.op === "sealed" && message.sealed.sealingKey === sealingKey) return message;
      return message.op === "unsealable" && message.sealingKey === sealingKey ? message : undefined;
    });
    if (reply.op === "sealed") return reply.sealed;
    throw new HsmError("ERR_INVALID_MESSAGE", `${to.node} sent an invalid one-time encryption key`);
  }

  /**
   * Returns the backup file of the dealt key, encrypted for the custodians.
   * @throws HsmError `ERR_UNSUPPORTED_MECHANISM`, `ERR_ABORTED`, `ERR_KEY_ABANDONED`
   */
  async backUp(
    subject: Omit<BackupSubject, "publicKey">,
    custodianSet: CustodianSet,
    signal: AbortSignal,
  ): Promise<Uint8Array> {
    return await this.ask({ op: "back-up", subject, custodianSet }, signal, (message) =>
      message.op === "backed-up" ? message.file : undefined,
    );
  }

  /** Kills the child, which destroys its copies of the private key. */
  end(): void {
    this.#child.kill("SIGKILL");
  }

  protected onMessage(listener: (message: FromDealer) => void): void {
    this.#child.on("message", listener);
  }

  protected send(message: ToDealer): void {
    // A failure to send is reported as an "error" event.
    if (this.#child.connected) this.#child.send(message);
  }

  /** Sends the message, and resolves with the first value that `pick` extracts from the child's replies. */
  protected async ask<T>(
    message: ToDealer,
    signal: AbortSignal,
    pick: (message: FromDealer) => T | undefined,
  ): Promise<T> {
    const answer = this.#answer(signal, pick);
    this.send(message);
    return await answer;
  }

  #answer<T>(signal: AbortSignal, pick: (message: FromDealer) => T | undefined): Promise<T> {
    return new Promise((resolve, reject) => {
      const cleanUp = (): void => {
        this.#child.off("message", receive).off("exit", die).off("error", die);
        signal.removeEventListener("abort", abort);
      };
      const fail = (error: HsmError): void => {
        cleanUp();
        reject(error);
      };
      const receive = (message: FromDealer): void => {
        if (message.op === "failed") {
          fail(new HsmError(message.code, message.message));
          return;
        }
        const picked = pick(message);
        if (picked === undefined) return;
        cleanUp();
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
