/**
 * @module The identity key's file: JSON, mode 0600. A node's seed has no PIN, because a node starts unattended,
 * so the node's vault encrypts the whole file. A client's seed is encrypted under the PIN, so signing really requires a login, and also under a
 * recovery passphrase that is kept elsewhere.
 */
import { randomBytes } from "node:crypto";
import { asHsmError, HsmError } from "../base/errors.js";
import { decodeText, encodingFault } from "../base/util/small-file.js";
import { validated } from "../base/validation/validate.js";
import {
  Equals,
  IsIn,
  IsInt,
  Matches,
  Max,
  Min,
  ValidateIf,
} from "../base/validation/validators.js";
import { fromBase64url, toBase64url } from "../base/util/encoding.js";
import { IdentityKey, IdentityPublicKey, seedLength } from "./identity-key.js";
import { memberName } from "./names.js";
import { cost, deriveKey, openSeed, encryptSeed, type EncryptedSeed } from "./pin-encryption.js";
import { normalizedRecoveryCode } from "./recovery-code.js";
import { readSecretFile, writeSecretFile } from "./secret-file.js";

class IdentityFileContent {
  @Equals(1) readonly version!: number;
  @Matches(memberName) readonly name!: string;
  /** 32 bytes, base64url. */
  @Matches(/^[\w-]{43}$/) readonly publicKey!: string;
  @IsIn(["none", "pin"]) readonly protection!: string;
  /** "none": the seed. "pin": AES-256-GCM ciphertext and tag. base64url. */
  @Matches(/^[\w-]{43}$|^[\w-]{64}$/) readonly secret!: string;
  // Present only with a PIN: salt (16 bytes) and nonce (12 bytes) in base64url, and the scrypt parameters.
  @ValidateIf(hasPin) @Matches(/^[\w-]{22}$/) readonly salt?: string;
  @ValidateIf(hasPin) @Matches(/^[\w-]{16}$/) readonly nonce?: string;
  @ValidateIf(hasPin) @IsInt() @Min(1024) @Max(1048576) readonly scryptN?: number;
  @ValidateIf(hasPin) @IsInt() @Min(1) @Max(32) readonly scryptR?: number;
  @ValidateIf(hasPin) @IsInt() @Min(1) @Max(16) readonly scryptP?: number;
  // The same seed under the recovery passphrase, when there is one; parameters as above.
  @ValidateIf(hasRecovery) @Matches(/^[\w-]{22}$/) readonly recoverySalt?: string;
  @ValidateIf(hasRecovery) @Matches(/^[\w-]{16}$/) readonly recoveryNonce?: string;
  @ValidateIf(hasRecovery) @Matches(/^[\w-]{64}$/) readonly recoverySecret?: string;
}

function hasPin({ protection }: IdentityFileContent): boolean {
  return protection !== "none";
}

function hasRecovery(content: IdentityFileContent): boolean {
  return content.recoverySecret !== undefined;
}

type DerivedKeyListener = (key: Uint8Array) => void;

/** An identity file's public fields, and the operations that unlock it. */
export interface IdentityFile {
  readonly name: string;
  readonly publicKey: IdentityPublicKey;
  readonly pinProtected: boolean;
  /**
   * Returns the key and a ticket: the secret 32-byte key-encryption key, which reopens the file until the PIN
   * changes. Slow by design. `onDerived` receives the derived key before the PIN is checked.
   * @throws HsmError `ERR_WRONG_PIN`
   */
  open(
    pin: string | Uint8Array,
    onDerived?: DerivedKeyListener,
  ): Promise<{ key: IdentityKey; ticket: Uint8Array }>;
  /** @throws HsmError `ERR_WRONG_PIN` when the ticket is not (or no longer) this file's. */
  openWithTicket(ticket: Uint8Array): IdentityKey;
  /**
   * Re-encrypts the file under a new PIN and returns the new ticket. All older tickets become invalid.
   * @throws HsmError `ERR_WRONG_PIN`, `ERR_INVALID_ARGUMENT` for an invalid new PIN, `ERR_INVALID_CONFIG` if
   * the file cannot be written
   */
  changePin(oldPin: string, newPin: string, onDerived?: DerivedKeyListener): Promise<Uint8Array>;
  /** @throws HsmError `ERR_WRONG_PIN` for a wrong code, `ERR_INVALID_ARGUMENT` if the file has no recovery passphrase */
  checkRecoveryCode(recoveryCode: string): Promise<void>;
  /**
   * Like `changePin`, but authorised by the recovery passphrase.
   * @throws HsmError `ERR_WRONG_PIN`, `ERR_INVALID_ARGUMENT`
   */
  resetPin(recoveryCode: string, newPin: string): Promise<Uint8Array>;
  /** The key of a file without PIN. @throws HsmError `ERR_NOT_LOGGED_IN` when there is one. */
  openUnprotected(): IdentityKey;
}

/** What a client's identity is encrypted under. */
export interface PinProtection {
  readonly pin: string;
  /** A code from `newRecoveryCode`. Without a code, the identity is lost if the PIN is forgotten. */
  readonly recoveryCode?: string;
}

/** Writes a new identity for `name`, encrypted when a PIN is given. Returns its public half. */
export async function createIdentityFile(
  path: string,
  name: string,
  protection?: string | PinProtection,
): Promise<IdentityPublicKey> {
  const seed = randomBytes(seedLength);
  const { publicKey } = new IdentityKey(seed);
  const head = { version: 1, name, publicKey: publicKey.text };
  const { pin, recoveryCode } =
    typeof protection === "object" ? protection : { pin: protection, recoveryCode: undefined };
  let content: object = { ...head, protection: "none", secret: toBase64url(seed) };
  if (pin !== undefined) {
    const underPin = await encryptUnderPin(seed, pin, head);
    const { encrypted } = underPin;
    underPin.ticket.fill(0);
    content = { ...head, protection: "pin", ...cost, ...encrypted };
    if (recoveryCode !== undefined) {
      content = { ...content, ...(await encryptUnderCode(seed, recoveryCode, head)) };
    }
  }
  seed.fill(0);
  await writeSecretFile(path, `${JSON.stringify(content, null, 2)}\n`);
  return publicKey;
}

/** @throws HsmError `ERR_INVALID_CONFIG`, `ERR_UNTRUSTED_FILE` */
export async function readIdentityFile(path: string): Promise<IdentityFile> {
  const bytes = await readSecretFile(path);
  try {
    return parseIdentityFile(path, bytes);
  } finally {
    bytes.fill(0);
  }
}

/** The caller erases `bytes`. @throws HsmError `ERR_INVALID_CONFIG` */
export function parseIdentityFile(path: string, bytes: Uint8Array): IdentityFile {
  let content: IdentityFileContent;
  let publicKey: IdentityPublicKey;
  try {
    content = validated(IdentityFileContent, JSON.parse(decodeText(bytes)), "ERR_INVALID_CONFIG");
    for (const field of encodedFields) {
      fromBase64url(content[field] ?? "", field);
    }
    publicKey = new IdentityPublicKey(fromBase64url(content.publicKey, "publicKey"));
  } catch (cause) {
    // The JSON parser's error quotes the file, which holds a secret.
    const isJson = cause instanceof HsmError;
    const why =
      bytes.length === 0
        ? "it is empty"
        : isJson
          ? "a field is missing or invalid"
          : (encodingFault(decodeText(bytes)) ?? "it is not complete JSON");
    const text = `${path} is not an identity file: ${why}`;
    throw new HsmError("ERR_INVALID_CONFIG", text, isJson ? { cause } : {});
  }
  const pinProtected = content.protection === "pin";

  const fromSeed = (seed: Uint8Array): IdentityKey => {
    const key = seed.length === seedLength ? new IdentityKey(seed) : undefined;
    seed.fill(0);
    if (key?.publicKey.text !== publicKey.text) {
      throw new HsmError("ERR_INVALID_CONFIG", `${path}: secret and public key do not match`);
    }
    return key;
  };

  const derive = async (secret: string | Uint8Array, salt: string): Promise<Uint8Array> => {
    try {
      return await deriveKey(secret, salt, content);
    } catch (cause) {
      throw asHsmError(cause, "ERR_INVALID_CONFIG", `${path}: the scrypt parameters are invalid`);
    }
  };
  const openWithTicket = (ticket: Uint8Array): Uint8Array => {
    const { salt = "", nonce = "", secret } = content;
    const seed = openSeed({ salt, nonce, secret }, ticket, pinData(content));
    if (seed !== undefined) return seed;
    throw new HsmError("ERR_WRONG_PIN", `wrong PIN for ${content.name}`);
  };
  const openWithCode = async (recoveryCode: string): Promise<Uint8Array> => {
    const { recoverySalt: salt, recoveryNonce: nonce, recoverySecret: secret } = content;
    if (salt === undefined || nonce === undefined || secret === undefined) {
      throw new HsmError(
        "ERR_INVALID_ARGUMENT",
        `${path} was created without a recovery passphrase`,
      );
    }
    const key = await derive(normalizedRecoveryCode(recoveryCode), salt);
    const seed = openSeed({ salt, nonce, secret }, key, recoveryData(content));
    key.fill(0);
    if (seed !== undefined) return seed;
    throw new HsmError("ERR_WRONG_PIN", `wrong recovery passphrase for ${content.name}`);
  };
  /** Erases `seed`. */
  const reencrypt = async (seed: Uint8Array, newPin: string): Promise<Uint8Array> => {
    const { encrypted, ticket } = await encryptUnderPin(seed, newPin, content).finally(() =>
      seed.fill(0),
    );
    // Keep the file's scrypt parameters, because the recovery passphrase's encryption uses them too.
    const text = `${JSON.stringify(Object.assign({}, content, encrypted), null, 2)}\n`;
    try {
      await writeSecretFile(path, text);
    } catch (cause) {
      ticket.fill(0);
      const message = `the PIN was not changed, because this process cannot write ${path}: run thsm pin as the file's owner`;
      throw new HsmError("ERR_INVALID_CONFIG", message, { cause });
    }
    return ticket;
  };

  return {
    name: content.name,
    publicKey,
    pinProtected,
    async open(pin, onDerived) {
      const ticket = await derive(pin, content.salt ?? "");
      onDerived?.(ticket);
      return { key: fromSeed(openWithTicket(ticket)), ticket };
    },
    openWithTicket: (ticket) => fromSeed(openWithTicket(ticket)),
    async changePin(oldPin, newPin, onDerived) {
      requirePin(newPin);
      const ticket = await derive(oldPin, content.salt ?? "");
      onDerived?.(ticket);
      const seed = openWithTicket(ticket);
      ticket.fill(0);
      return await reencrypt(seed, newPin);
    },
    async checkRecoveryCode(recoveryCode) {
      (await openWithCode(recoveryCode)).fill(0);
    },
    async resetPin(recoveryCode, newPin) {
      requirePin(newPin);
      return await reencrypt(await openWithCode(recoveryCode), newPin);
    },
    openUnprotected() {
      if (pinProtected) throw new HsmError("ERR_NOT_LOGGED_IN", `${path} is protected by a PIN`);
      return fromSeed(fromBase64url(content.secret, "secret"));
    },
  };
}

const encodedFields = [
  "secret",
  "salt",
  "nonce",
  "recoverySalt",
  "recoveryNonce",
  "recoverySecret",
] as const;

/** Checks that a new PIN is acceptable. @throws HsmError `ERR_INVALID_ARGUMENT` */
export function requirePin(pin: string): void {
  const size = Buffer.byteLength(pin, "utf8");
  if (size < minPinBytes || size > maxPinBytes || /\p{Cc}/u.test(pin)) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `a new PIN must be ${minPinBytes} to ${maxPinBytes} bytes long and contain no control characters: generate one with openssl rand -base64 18`,
    );
  }
}

/** Anyone with a copy of the file can guess without a limit. Shorter PINs of earlier releases still open it. */
const minPinBytes = 16;
/** Some PKCS#11 applications pass far fewer. */
const maxPinBytes = 255;

interface Head {
  readonly name: string;
  readonly publicKey: string;
}

async function encryptUnderPin(
  seed: Uint8Array,
  pin: string,
  head: Head & Partial<typeof cost>,
): Promise<{ encrypted: EncryptedSeed; ticket: Uint8Array }> {
  const salt = toBase64url(randomBytes(16));
  const ticket = await deriveKey(pin, salt, { ...cost, ...head });
  return { encrypted: encryptSeed(seed, salt, ticket, pinData(head)), ticket };
}

async function encryptUnderCode(seed: Uint8Array, code: string, head: Head): Promise<object> {
  const recoverySalt = toBase64url(randomBytes(16));
  const key = await deriveKey(normalizedRecoveryCode(code), recoverySalt, cost);
  const { nonce, secret } = encryptSeed(seed, recoverySalt, key, recoveryData(head));
  key.fill(0);
  return { recoverySalt, recoveryNonce: nonce, recoverySecret: secret };
}

function pinData({ name, publicKey }: Head): Buffer {
  return Buffer.from(`thsm identity v1\0${name}\0${publicKey}`, "utf8");
}

function recoveryData({ name, publicKey }: Head): Buffer {
  return Buffer.from(`thsm identity v1 recovery\0${name}\0${publicKey}`, "utf8");
}
