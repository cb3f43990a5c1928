/**
 * @module Controls a dealer process that reconstructs and redeals keys. While approvals are pending, such
 * processes hold only the one-time keys of the requests.
 */
import { HsmError } from "../../base/errors.js";
import type { PublicRecord } from "../../scheme/index.js";
import type { EncryptedShare } from "../../streams/wire/deals.js";
import type { ReleasedPart } from "../../keys/custodians/restore-request.js";
import { laneOf } from "../changes/bulk.js";
import type { PrivateFile, ToDealer } from "./protocol.js";
import { DealingProcess } from "./dealing-process.js";

/** One process for each lane, because a process deals one key at a time. */
export class Redealers {
  readonly #started: Redealer[] = [];

  of(keyId: string): Redealer {
    return (this.#started[laneOf(keyId)] ??= new Redealer());
  }

  get areAlive(): boolean {
    return this.#started.every(({ isAlive }) => isAlive);
  }

  /** The processes cannot end before a wait, because they hold the one-time keys of other requests. */
  forget(): void {
    this.#started.forEach((one) => one.forget());
  }

  end(): void {
    this.#started.forEach((one) => one.end());
  }
}

export class Redealer extends DealingProcess {
  /**
   * Creates the one-time key for a key's shares, and returns its public half in base64url.
   * @throws HsmError as `DealingProcess.seal`
   */
  listen(key: string, signal: AbortSignal): Promise<string> {
    return this.ask({ op: "create-one-time-key", key }, signal, (message) =>
      message.op === "listening" && message.key === key ? message.sealingKey : undefined,
    );
  }

  /**
   * Re-encrypts a holder's share for the process that reconstructs the key. This process keeps no copy.
   * @throws HsmError `ERR_INVALID_KEY_SHARE`
   */
  async pass(
    sealed: EncryptedShare,
    sealingKey: string,
    signal: AbortSignal,
  ): Promise<EncryptedShare> {
    const { key, party } = sealed;
    const message = { op: "re-encrypt", sealed, sealingKey } as const;
    const passed = await this.ask(message, signal, (answer) =>
      answer.op === "passed" && answer.key === key && answer.party === party ? answer : undefined,
    );
    if (passed.sealed !== undefined) return passed.sealed;
    throw new HsmError("ERR_INVALID_KEY_SHARE", passed.fault ?? "");
  }

  /** Adds a holder's share. @throws HsmError `ERR_INVALID_KEY_SHARE` if the share is invalid */
  async take(sealed: EncryptedShare, record: PublicRecord, signal: AbortSignal): Promise<void> {
    await this.#taken({ op: "take", sealed, record }, sealed.key, String(sealed.party), signal);
  }

  /**
   * Adds a custodian's part of a backup. Returns whether the parts so far open it.
   * @throws HsmError `ERR_INVALID_KEY_SHARE` if the part is invalid
   */
  async takePart(
    key: string,
    custodian: string,
    given: ReleasedPart,
    backup: Uint8Array,
    signal: AbortSignal,
  ): Promise<boolean> {
    const message = { op: "take-part", key, custodian, given, backup } as const;
    return await this.#taken(message, key, custodian, signal);
  }

  /** Reconstructs and deals the key. Returns the new public record. */
  async redeal(
    key: string,
    parties: number,
    threshold: number,
    signal: AbortSignal,
  ): Promise<PublicRecord> {
    await this.ask({ op: "reconstruct", key }, signal, (message) =>
      message.op === "joined" && message.key === key ? true : undefined,
    );
    return await this.deal(parties, threshold, signal);
  }

  /** Reconstructs the key from the parts of its backup, and writes it to the files. */
  async export(key: string, files: readonly PrivateFile[], signal: AbortSignal): Promise<void> {
    await this.ask({ op: "export", key, files }, signal, (message) =>
      message.op === "exported" && message.key === key ? true : undefined,
    );
  }

  forget(): void {
    this.send({ op: "forget" });
  }

  async #taken(message: ToDealer, key: string, by: string, signal: AbortSignal): Promise<boolean> {
    const { fault, isEnough = false } = await this.ask(message, signal, (answer) =>
      answer.op === "taken" && answer.key === key && answer.by === by ? answer : undefined,
    );
    if (fault !== undefined) throw new HsmError("ERR_INVALID_KEY_SHARE", fault);
    return isEnough;
  }
}
