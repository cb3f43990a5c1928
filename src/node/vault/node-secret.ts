/**
 * @module The node's secret, which encrypts its share files. The file `secret` has either its 32 bytes, or two encrypted
 * copies of them: one under a sealing key that is not on the disk, and one under a recovery passphrase.
 */
import { createHash, hkdfSync, randomBytes } from "node:crypto";
import { join } from "node:path";
import { HsmError, reasonOf, withDetail } from "../../base/errors.js";
import { normalizedRecoveryCode } from "../../identity/recovery-code.js";
import { isMissingSecret, readSecretFile } from "../../identity/secret-file.js";
import { joinSecrets } from "../../base/native/secrets.js";
import { decrypt, encrypt, type GcmParameters } from "../../base/native/symmetric.js";
import { parseIfValid } from "../../base/validation/validate.js";
import { Equals, IsOptional, IsString, Matches } from "../../base/validation/validators.js";
import { fetchSealingKey, type Seal, type Fetch } from "./sealing-key.js";

const secretLength = 32;
export const secretName = "secret";
/** A conversion writes its files under this suffix. It is decided once the secret's is there. */
export const nextSuffix = ".next";

class SealedSecret {
  @Equals(1) readonly version: number = 1;
  @IsOptional() @IsString() readonly command?: string;
  @Matches(/^[\w-]{22}$/) readonly salt!: string;
  @Matches(/^[\w-]{64}$/) readonly sealed!: string;
  @Matches(/^[\w-]{64}$/) readonly recovery!: string;
}

/** Either opens a sealed secret. */
export type Opener = { readonly sealingKey: Uint8Array } | { readonly recoveryCode: string };
export type SealProtection = Seal & {
  readonly sealingKey: Uint8Array;
  readonly recoveryCode: string;
};

export class SecretFile {
  readonly path: string;
  /** Changes with the file's content, and reveals nothing of it. */
  readonly hash: string;
  readonly #content: Uint8Array | SealedSecret;

  private constructor(path: string, bytes: Uint8Array) {
    this.path = path;
    this.hash = hashOf(bytes);
    const content =
      bytes.length === secretLength ? joinSecrets([bytes]) : parseIfValid(SealedSecret, bytes);
    if (content === undefined)
      throw secretLost(path, `${path}: expected ${secretLength} bytes or a sealed secret`);
    this.#content = content;
  }

  /**
   * The secret in force: that of a decided conversion, or else the usual file. Undefined if there is neither.
   * @throws HsmError `ERR_INVALID_CONFIG`, `ERR_UNTRUSTED_FILE`
   */
  static async read(dataDir: string): Promise<SecretFile | undefined> {
    for (const path of [secretName + nextSuffix, secretName].map((name) => join(dataDir, name))) {
      const bytes = await readSecretFile(path).catch((error: unknown) => {
        if (!isMissingSecret(error)) throw error;
      });
      try {
        if (bytes !== undefined) return new SecretFile(path, bytes);
      } finally {
        bytes?.fill(0);
      }
    }
    return undefined;
  }

  /** Undefined if the file has the secret itself. */
  get seal(): Seal | undefined {
    return this.#content instanceof Uint8Array ? undefined : { command: this.#content.command };
  }

  /** Whether a conversion was interrupted before it had put all its files in place. */
  get isNext(): boolean {
    return this.path.endsWith(nextSuffix);
  }

  /** Overwrites a secret that is not sealed. Do not open it afterwards. */
  erase(): void {
    if (this.#content instanceof Uint8Array) this.#content.fill(0);
  }

  /** As `open`, with the key that the seal names. Changes nothing. @throws HsmError `ERR_INVALID_CONFIG` */
  async unseal(fetch: Fetch = fetchSealingKey): Promise<Uint8Array> {
    let sealingKey: Uint8Array = new Uint8Array();
    try {
      if (this.seal !== undefined) sealingKey = await fetch(this.seal);
      return this.open({ sealingKey });
    } catch (cause) {
      const text = `cannot unseal ${this.path}: ${reasonOf(cause)}. The shares are intact. Remove the cause, or run thsm node seal --recover with the node's recovery passphrase`;
      throw withDetail(new HsmError("ERR_INVALID_CONFIG", text, { cause }), {
        kind: "unseal-failed",
      });
    } finally {
      sealingKey.fill(0);
    }
  }

  /** The secret, which the caller erases. @throws HsmError `ERR_WRONG_PIN` for a wrong code, `ERR_INVALID_CONFIG` for a wrong key */
  open(opener: Opener): Uint8Array {
    const content = this.#content;
    if (content instanceof Uint8Array) return joinSecrets([content]);
    const isCode = "recoveryCode" in opener;
    const ciphertext = Buffer.from(isCode ? content.recovery : content.sealed, "base64url");
    return withCipher(content.salt, opener, (cipher) => {
      try {
        return decrypt(cipher, ciphertext);
      } catch (cause) {
        throw isCode
          ? new HsmError("ERR_WRONG_PIN", `this is not the recovery passphrase of ${this.path}`, {
              cause,
            })
          : new HsmError("ERR_INVALID_CONFIG", "the sealing key is not the one that sealed it", {
              cause,
            });
      }
    });
  }
}

/** Draws a secret, and returns it with the content of its file. The caller erases both. */
export function newSecret(protection?: SealProtection): { secret: Uint8Array; file: Uint8Array } {
  const secret = randomBytes(secretLength);
  if (protection === undefined) return { secret, file: joinSecrets([secret]) };
  const { command, sealingKey, recoveryCode } = protection;
  const salt = randomBytes(16).toString("base64url");
  const [sealed, recovery] = [{ sealingKey }, { recoveryCode }].map((opener) =>
    Buffer.from(withCipher(salt, opener, (cipher) => encrypt(cipher, secret))).toString(
      "base64url",
    ),
  );
  const text = JSON.stringify({ version: 1, command, salt, sealed, recovery }, undefined, 2);
  return { secret, file: Buffer.from(`${text}\n`) };
}

export function secretLost(path: string, fault: string): HsmError {
  const text = `${fault}: restore it. If it is lost, run rm -rf ${path} ${join(path, "..", "keys")}, start the node, and let thsm status guide the repair of its shares. A node that was sealed then needs thsm node seal again`;
  return withDetail(new HsmError("ERR_INVALID_CONFIG", text), { kind: "secret-lost", fault });
}

export function hashOf(file: Uint8Array): string {
  return createHash("sha256").update(file).digest("hex");
}

/** A fixed nonce is safe, because each salt encrypts one secret. */
function withCipher(
  salt: string,
  opener: Opener,
  use: (cipher: GcmParameters) => Uint8Array,
): Uint8Array {
  const [purpose, material] =
    "recoveryCode" in opener
      ? ["recovery", Buffer.from(normalizedRecoveryCode(opener.recoveryCode))]
      : ["sealed", opener.sealingKey];
  const info = `thsm/v1 node secret ${purpose}`;
  const key = Buffer.from(hkdfSync("sha256", material, Buffer.from(salt, "base64url"), info, 32));
  try {
    return use({ key, nonce: new Uint8Array(12), associated: new Uint8Array() });
  } finally {
    key.fill(0);
  }
}
