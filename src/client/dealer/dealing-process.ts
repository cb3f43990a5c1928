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
import { keyFileDescriptor, type FromDealer, type ToDealer } from "./protocol.js";
import { isImpersonating } from "../../base/process/users.js";
import type { Operations } from "./dealer-child.js";

/** The library also uses the bundled program, which starts ten times as fast as the separate modules. */
const childFile = join(packageFolder, "dist/programs/dealer-child.js");

type Result<Op extends keyof Operations> = Awaited<ReturnType<Operations[Op]>>;

export class DealingProcess {
  readonly #child: ChildProcess;
  #lastId = 0;

  /** `keyFile` is for an import: the file's content, or a descriptor that the child inherits and the caller closes. */
  constructor(keyFile?: number | Uint8Array) {
    const input = typeof keyFile === "object" ? "pipe" : (keyFile ?? "ignore");
    this.#child = fork(childFile, [], {
      serialization: "advanced",
      // The child needs no other environment variable, and communicates only over IPC.
      env: { THSM_ARITHMETIC: process.env["THSM_ARITHMETIC"] },
      execArgv: [],
      // The client's user must not reach root's terminal through the child.
      detached: isImpersonating(),
      stdio: ["ignore", "ignore", "ignore", "ipc", input],
    });
    // Without a free descriptor, Node.js starts no child, and leaves `stdio` unset despite its type.
    const pipe: unknown = this.#child.stdio?.[keyFileDescriptor];
    // Unlike a message, a pipe leaves no copy in this process. A child that fails to read is reported by `ask`.
    if (pipe instanceof Writable) pipe.on("error", () => undefined).end(keyFile);
    this.#child.setMaxListeners(0);
    // If the child cannot be started or reached, `ask` reports that to the pending requests.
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
  deal(parties: number, threshold: number, signal: AbortSignal): Promise<PublicRecord> {
    return this.ask("deal", [parties, threshold], signal);
  }

  /**
   * Returns a party's encrypted share.
   * @throws HsmError `ERR_INVALID_MESSAGE` if the party's one-time key is invalid; `ERR_ABORTED`;
   * `ERR_KEY_ABANDONED` if the child has exited
   */
  seal(to: Addressee, signal: AbortSignal): Promise<EncryptedShare> {
    return this.ask("seal", [to], signal);
  }

  /**
   * Returns the backup file of the dealt key, encrypted for the custodians.
   * @throws HsmError `ERR_UNSUPPORTED_MECHANISM`, `ERR_ABORTED`, `ERR_KEY_ABANDONED`
   */
  backUp(
    subject: Omit<BackupSubject, "publicKey">,
    custodianSet: CustodianSet,
    signal: AbortSignal,
  ): Promise<Uint8Array> {
    return this.ask("backUp", [subject, custodianSet], signal);
  }

  /** Kills the child, which destroys its copies of the private key. */
  end(): void {
    this.#child.kill("SIGKILL");
  }

  protected onMessage(listener: (message: FromDealer) => void): void {
    this.#child.on("message", listener);
  }

  /** Starts an operation without waiting for it. Returns the id of its answer. */
  send<Op extends keyof Operations>(op: Op, args: Parameters<Operations[Op]>): number {
    const request: ToDealer<Op> = { id: ++this.#lastId, op, args };
    // A failure to send is reported as an "error" event.
    if (this.#child.connected) this.#child.send(request);
    return request.id;
  }

  /**
   * Runs an operation in the child, and returns its result.
   * @throws HsmError as the operation; `ERR_ABORTED`; `ERR_KEY_ABANDONED` if the child has exited
   */
  ask<Op extends keyof Operations>(
    op: Op,
    args: Parameters<Operations[Op]>,
    signal: AbortSignal,
  ): Promise<Result<Op>> {
    return new Promise((resolve, reject) => {
      const id = this.send(op, args);
      const cleanUp = (): void => {
        this.#child.off("message", receive).off("exit", die).off("error", die);
        signal.removeEventListener("abort", abort);
      };
      const fail = (error: HsmError): void => {
        cleanUp();
        reject(error);
      };
      const receive = (answer: FromDealer<Result<Op>>): void => {
        if (answer.id !== id) return;
        cleanUp();
        if ("code" in answer) reject(new HsmError(answer.code, answer.message));
        else resolve(answer.result);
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
