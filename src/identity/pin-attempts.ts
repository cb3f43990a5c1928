/**
 * @module Counts wrong PINs in a file that the daemon and the command line share. Each attempt is recorded
 * durably before it is made, so killing the process does not undo it. This only stops online guessing: an
 * attacker who can read the identity file can guess offline at scrypt's speed, and can roll back the counter.
 */
import { createHash } from "node:crypto";
import { basename, dirname } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { hasCode, HsmError, reasonOf, WrongPinError } from "../base/errors.js";
import { parseJson, validated } from "../base/validation/validate.js";
import { Equals, IsInt, Max, Min } from "../base/validation/validators.js";
import { lockDirectory, type Release } from "./process-lock.js";
import {
  eraseDrafts,
  isMissing,
  isMissingSecret,
  readSecretFile,
  writeSecretFile,
} from "./secret-file.js";

/** The delay after one wrong PIN. It doubles with each further one. */
const firstDelayMs = 250;
const maxDelayMs = 8000;
/** Long enough for several other processes to finish an attempt each. */
const lockMs = 120_000;
const pollMs = 20;
/** A process waits this long before it locks again, so that others, which poll every `pollMs`, get a turn. */
const yieldMs = 3 * pollMs;
/** The number of distinct wrong PINs that are remembered. */
const knownMax = 64;

class AttemptsFile {
  @Equals(1) readonly version: number = 1;
  /** Attempts since the last right PIN. */
  @IsInt() @Min(0) @Max(1_000_000) readonly wrong: number = 0;
}

export interface PinState {
  /** Wrong PINs since the last right one. */
  readonly wrong: number;
  /** Wrong PINs left before the PIN locks. 0 means that it is locked. */
  readonly left: number;
}

export class PinAttempts {
  readonly #path: string;
  readonly #identityFile: string;
  readonly #limit: number;
  /**
   * Hashes of the keys derived from wrong PINs, because an application with an old PIN keeps retrying it. They
   * are never written to disk: cracking a mistyped PIN would nearly reveal the right one.
   */
  readonly #known = new Set<string>();
  /** Serialises this process's attempts. */
  #last: Promise<unknown> = Promise.resolve();
  #releasedAt = -yieldMs;

  /** @param limit the number of consecutive wrong PINs that locks the PIN */
  constructor(path: string, identityFile: string, limit: number) {
    this.#path = path;
    this.#identityFile = identityFile;
    this.#limit = limit;
  }

  async state(): Promise<PinState> {
    const wrong = await this.#read();
    return { wrong, left: Math.max(0, this.#limit - wrong) };
  }

  /**
   * Runs one attempt at a time on this host. `attempt` must pass its derived key to `onDerived`, and throw
   * `ERR_WRONG_PIN` for a wrong PIN. Other errors are not counted, nor is a wrong PIN that this process has
   * already tried. If `signal` aborts while the attempt is queued, the attempt is not made.
   *
   * While no wrong PIN is on record, `shortcut` may accept the PIN first. If it returns undefined, the PIN has been
   * compared, so the attempt is made and counted whatever `signal` says, before any other PIN is looked at.
   * @throws HsmError `ERR_PIN_LOCKED`, `ERR_UNTRUSTED_FILE`, `ERR_ABORTED`; WrongPinError
   */
  async count<T>(
    attempt: (onDerived: (key: Uint8Array) => void) => Promise<T>,
    signal?: AbortSignal,
    shortcut?: () => Promise<T | undefined>,
  ): Promise<T> {
    return await this.#inTurn(async () => {
      if (shortcut === undefined || (await this.#read()) > 0)
        return await this.#underLock(() => this.#counted(attempt), signal);
      requireNotAborted(signal);
      return (await shortcut()) ?? (await this.#underLock(() => this.#counted(attempt)));
    });
  }

  async #counted<T>(attempt: (onDerived: (key: Uint8Array) => void) => Promise<T>): Promise<T> {
    const { wrong, left } = await this.state();
    if (left === 0) throw this.#locked(wrong);
    await this.#write(wrong + 1);
    if (wrong > 0) await delay(Math.min(firstDelayMs * 2 ** (wrong - 1), maxDelayMs));
    let keyHash = "";
    try {
      const result = await attempt((key) => {
        keyHash = createHash("sha256").update(key).digest("hex");
      });
      await this.#write(0);
      return result;
    } catch (error) {
      const isWrong = hasCode(error, "ERR_WRONG_PIN");
      if (isWrong && !this.#isKnown(keyHash))
        throw new WrongPinError(left - 1, `${error.message}; ${leftText(left - 1)}`);
      await this.#write(wrong);
      if (!isWrong) throw error;
      const again = "this PIN was tried before and is not counted again";
      throw new WrongPinError(left, `${error.message}; ${again}; ${leftText(left)}`);
    }
  }

  /**
   * Locks and rewrites the counter unchanged, so that problems show up before the first login.
   * @throws HsmError `ERR_INVALID_CONFIG`, `ERR_UNTRUSTED_FILE`
   */
  async requireCounting(): Promise<void> {
    await this.#exclusively(async () => await this.#write(await this.#read()));
  }

  /** Runs `action` while no PIN can be tried, then resets the counter. */
  async reset<T>(action: () => Promise<T>): Promise<T> {
    return await this.#exclusively(async () => {
      const result = await action();
      await this.#write(0);
      return result;
    });
  }

  /** Whether this wrong PIN was tried before. If not, remembers it. */
  #isKnown(keyHash: string): boolean {
    if (keyHash === "" || this.#known.has(keyHash)) return keyHash !== "";
    const [oldest] = this.#known;
    if (oldest !== undefined && this.#known.size >= knownMax) this.#known.delete(oldest);
    this.#known.add(keyHash);
    return false;
  }

  #exclusively<T>(action: () => Promise<T>): Promise<T> {
    return this.#inTurn(() => this.#underLock(action));
  }

  #inTurn<T>(action: () => Promise<T>): Promise<T> {
    const mine = this.#last.then(action);
    this.#last = mine.catch(() => undefined);
    return mine;
  }

  async #underLock<T>(action: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    const release = await this.#lock(signal);
    try {
      // Both files are written only under this lock. An interrupted PIN change leaves a draft under another
      // PIN.
      for (const path of [this.#path, this.#identityFile]) {
        // A user who cannot clean up the directory may still log in.
        await eraseDrafts(dirname(path), basename(path)).catch(() => undefined);
      }
      return await action();
    } finally {
      await release();
      this.#releasedAt = performance.now();
    }
  }

  async #lock(signal: AbortSignal | undefined): Promise<Release> {
    requireNotAborted(signal);
    await delay(Math.max(0, this.#releasedAt + yieldMs - performance.now()));
    for (const deadline = Date.now() + lockMs; ;) {
      requireNotAborted(signal);
      try {
        return await lockDirectory(dirname(this.#path), `${basename(this.#path)}.lock`);
      } catch (error) {
        if (!(error instanceof HsmError)) throw this.#cannotCount(error);
        if (error.code !== "ERR_CONFLICT") throw error;
        if (Date.now() > deadline) throw this.#lockTimeout(error);
      }
      await delay(pollMs);
    }
  }

  async #read(): Promise<number> {
    let bytes;
    try {
      bytes = await readSecretFile(this.#path);
    } catch (error) {
      if (isMissingSecret(error)) return 0;
      throw error;
    }
    try {
      return validated(AttemptsFile, parseJson(bytes), "ERR_INVALID_CONFIG").wrong;
    } catch (cause) {
      throw new HsmError(
        "ERR_INVALID_CONFIG",
        `${this.#path} does not contain a valid count of PIN attempts: reset it with thsm pin unlock`,
        { cause },
      );
    }
  }

  async #write(wrong: number): Promise<void> {
    try {
      const text = `${JSON.stringify({ version: 1, wrong })}\n`;
      await writeSecretFile(this.#path, text);
    } catch (error) {
      throw this.#cannotCount(error);
    }
  }

  /** An attempt that cannot be counted is refused. */
  #cannotCount(cause: unknown): HsmError {
    const reason = reasonOf(cause);
    const directory = dirname(this.#path);
    const remedy = isMissing(cause)
      ? `as root, run install -d -m 700 -o ${process.geteuid?.() ?? "USER"} ${directory}`
      : `give this user write access to ${directory}`;
    return new HsmError(
      "ERR_INVALID_CONFIG",
      `login is impossible because PIN attempts cannot be recorded in ${this.#path}: ${reason}; ${remedy}, or set pinAttemptsFile in client.toml to a writable location`,
      { cause },
    );
  }

  #lockTimeout(cause: HsmError): HsmError {
    return new HsmError(
      "ERR_CONFLICT",
      `other processes have been trying PINs for ${this.#identityFile} for ${lockMs / 1000} s: find the application in the log of thsm-pkcs11d, stop it, and try again`,
      { cause },
    );
  }

  #locked(wrong: number): HsmError {
    return new HsmError(
      "ERR_PIN_LOCKED",
      `the PIN is locked after ${wrong} wrong attempts: run thsm pin unlock on the client's host. If the PIN is forgotten, run thsm pin unlock --recovery-source FILE`,
    );
  }
}

function requireNotAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted === true) {
    throw new HsmError("ERR_ABORTED", "the login was cancelled before the PIN was tried");
  }
}

function leftText(left: number): string {
  if (left === 0) return "the PIN is now locked";
  return left === 1 ? "one attempt is left" : `${left} attempts are left`;
}
