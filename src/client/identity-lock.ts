/**
 * @module Holds the client's identity key in memory between unlock and lock. Each unlock reads the file again,
 * because another process may have changed the PIN.
 */
import { createHmac, randomBytes } from "node:crypto";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { HsmError, unlessRefused } from "../base/errors.js";
import { readIdentityFile, type IdentityFile } from "../identity/identity-file.js";
import type { IdentityKey } from "../identity/identity-key.js";
import { PinAttempts, type PinState } from "../identity/pin-attempts.js";

/** Garbage collection blocks the process, so one collection serves a whole burst of logins and logouts. */
const collectionDelayMs = 1000;

interface IdentityLockOptions {
  readonly identityFile: string;
  /** Default `<identityFile>.attempts`. */
  readonly pinAttemptsFile?: string | undefined;
  readonly pinAttemptsMax: number;
}

export class IdentityLock {
  readonly #path: string;
  /** The file as read at startup. Its key remains this process's identity, even if the file is replaced. */
  readonly #file: IdentityFile;
  readonly #attempts: PinAttempts;
  /** The tail of the queue of recovery passphrase checks. */
  #recoveryQueue: Promise<unknown> = Promise.resolve();
  #key: IdentityKey | undefined;
  /** The ticket of the last right PIN, masked by that PIN, so that neither stays in memory. */
  #remembered: { readonly salt: Buffer; readonly masked: Buffer } | undefined;
  #collecting: NodeJS.Timeout | undefined;

  private constructor(options: IdentityLockOptions, file: IdentityFile) {
    const { identityFile, pinAttemptsFile = `${identityFile}.attempts`, pinAttemptsMax } = options;
    this.#path = identityFile;
    this.#file = file;
    this.#attempts = new PinAttempts(pinAttemptsFile, identityFile, pinAttemptsMax);
    if (!file.pinProtected) this.#key = file.openUnprotected();
  }

  /** An identity without a PIN starts unlocked. @throws HsmError `ERR_INVALID_CONFIG`, `ERR_UNTRUSTED_FILE` */
  static async of(options: IdentityLockOptions): Promise<IdentityLock> {
    return new IdentityLock(options, await readIdentityFile(options.identityFile));
  }

  get keyId(): string {
    return this.#file.publicKey.keyId;
  }

  get isOpen(): boolean {
    return this.#key !== undefined;
  }

  pinState(): Promise<PinState> {
    return this.#attempts.state();
  }

  /**
   * @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_INVALID_CONFIG`, `ERR_UNTRUSTED_FILE` if no login can succeed
   */
  async requireLogins(): Promise<void> {
    await this.#read();
    await this.#attempts.requireCounting();
  }

  /**
   * The PIN is not tried if `signal` has already fired.
   * @throws HsmError `ERR_PIN_LOCKED`, `ERR_ABORTED`; WrongPinError
   */
  async open(pin: string | Uint8Array, signal?: AbortSignal): Promise<Uint8Array> {
    const attempt = async (tried: (key: Uint8Array) => void): Promise<Uint8Array> => {
      const { key, ticket } = await (await this.#read()).open(pin, tried);
      const salt = randomBytes(32);
      this.#key = key;
      this.#forgetPin();
      this.#remembered = { salt, masked: mask(ticket, pin, salt) };
      return ticket;
    };
    return await this.#attempts.count(
      attempt,
      signal,
      this.#remembered && (() => this.#reopen(pin)),
    );
  }

  /** Knot logs in for each event of a zone, so the PIN that has opened the identity needs no second key derivation. */
  async #reopen(pin: string | Uint8Array): Promise<Uint8Array | undefined> {
    const file = await this.#read();
    if (this.#remembered === undefined) return undefined;
    const ticket = mask(this.#remembered.masked, pin, this.#remembered.salt);
    if (unlessRefused(() => file.openWithTicket(ticket)) !== undefined) return ticket;
    ticket.fill(0);
    // If the attempt cannot be counted, no further guess may pass this way.
    this.#forgetPin();
    return undefined;
  }

  #forgetPin(): void {
    this.#remembered?.masked.fill(0);
    this.#remembered = undefined;
  }

  /**
   * Works even while the PIN is locked, because a ticket proves knowledge of the PIN.
   * @throws HsmError `ERR_WRONG_PIN`
   */
  async openWithTicket(ticket: Uint8Array): Promise<void> {
    this.#key = (await this.#read()).openWithTicket(ticket);
  }

  /** Returns the new PIN's ticket. @throws HsmError as `open`, and `ERR_INVALID_ARGUMENT` */
  async changePin(oldPin: string, newPin: string, signal?: AbortSignal): Promise<Uint8Array> {
    return await this.#attempts.count(
      async (tried) => (await this.#read()).changePin(oldPin, newPin, tried),
      signal,
    );
  }

  /**
   * Wrong codes are not counted, because 150 random bits cannot be guessed. Checks run one at a time, as each
   * is as expensive as a PIN check. They have their own queue, so that a flood of them cannot delay a login.
   * @throws HsmError `ERR_WRONG_PIN`; `ERR_INVALID_ARGUMENT` if the identity has no recovery passphrase
   */
  async checkRecoveryCode(recoveryCode: string): Promise<void> {
    const trying = this.#recoveryQueue.then(async () =>
      (await this.#read()).checkRecoveryCode(recoveryCode),
    );
    this.#recoveryQueue = trying.catch(() => undefined);
    await trying;
  }

  /** @throws HsmError `ERR_WRONG_PIN` for a wrong code, `ERR_INVALID_ARGUMENT` */
  async resetPin(recoveryCode: string, newPin: string): Promise<Uint8Array> {
    await this.checkRecoveryCode(recoveryCode);
    return await this.#attempts.reset(async () =>
      (await this.#read()).resetPin(recoveryCode, newPin),
    );
  }

  /** Resets the count of wrong PINs. Needs no secret: anyone who can write the file could also delete it. */
  async forgiveWrongPins(): Promise<void> {
    await this.#attempts.reset(() => Promise.resolve());
  }

  close(): void {
    if (!this.#file.pinProtected || this.#key === undefined) return;
    this.#key = undefined;
    this.#forgetPin();
    // OpenSSL and libsodium erase the key when V8 collects it, which could take hours in an idle process.
    clearTimeout(this.#collecting);
    this.#collecting = setTimeout(collectGarbage, collectionDelayMs).unref();
  }

  /** @throws HsmError `ERR_NOT_LOGGED_IN` */
  require(): IdentityKey {
    if (this.#key === undefined) {
      throw new HsmError("ERR_NOT_LOGGED_IN", "the identity key is locked: log in with the PIN");
    }
    return this.#key;
  }

  async #read(): Promise<IdentityFile> {
    const file = await readIdentityFile(this.#path);
    if (!file.pinProtected) {
      throw new HsmError("ERR_INVALID_ARGUMENT", `${this.#path} is not protected by a PIN`);
    }
    if (file.publicKey.text === this.#file.publicKey.text) return file;
    throw new HsmError(
      "ERR_INVALID_CONFIG",
      `${this.#path} now contains a different identity than when this process started: restart the process`,
    );
  }
}

/** Combines a ticket with a keyed hash of the PIN. A second call undoes that. */
function mask(ticket: Uint8Array, pin: string | Uint8Array, salt: Buffer): Buffer {
  const bytes = createHmac("sha256", salt).update(pin).digest();
  // An iterator would leave each byte of the ticket in an object that nothing erases.
  for (let i = 0; i < bytes.length; i++) bytes[i] = (bytes[i] ?? 0) ^ (ticket[i] ?? 0);
  return bytes;
}

function collectGarbage(): void {
  setFlagsFromString("--expose-gc");
  const collect: unknown = runInNewContext("gc");
  if (typeof collect === "function") collect();
}
