/**
 * @module Identity keys: the Ed25519 key (RFC 8032) with which a member signs every message it
 * stores. It is never the key that logs in to NATS: a login signs whatever the server sends.
 */
import { createPrivateKey, createPublicKey, hash, type KeyObject, sign, verify } from "node:crypto";
import { HsmError } from "../base/errors.js";
import { lockedBytes, sodiumFunction } from "../base/native/libsodium.js";
import { toBase64url } from "../base/util/encoding.js";
import { flattened } from "../base/util/lists.js";

export const seedLength = 32;
const publicKeyLength = 32;
const signatureLength = 64;
// RFC 8410: the fixed DER prefixes of raw Ed25519 keys.
const pkcs8Prefix = Buffer.from("302e020100300506032b657004220420", "hex");
const spkiPrefix = Buffer.from("302a300506032b6570032100", "hex");

/** The public key, as listed in cluster.toml. */
export class IdentityPublicKey {
  /** 32 bytes, base64url. */
  readonly text: string;
  /** The first 16 hex digits of SHA-256 of the 32 bytes: names the key in message headers. */
  readonly keyId: string;
  readonly #bytes: Uint8Array;
  /** Created lazily: an import costs five verifications, and would be paid for every member at every start. */
  #key: KeyObject | undefined;

  /** @throws HsmError `ERR_INVALID_ARGUMENT` unless `bytes` are a 32-byte Ed25519 key. */
  constructor(bytes: Uint8Array) {
    if (bytes.length !== publicKeyLength) {
      throw new HsmError(
        "ERR_INVALID_ARGUMENT",
        `identity key: expected ${publicKeyLength} bytes, got ${bytes.length}`,
      );
    }
    this.#bytes = Uint8Array.from(bytes);
    this.text = toBase64url(bytes);
    this.keyId = hash("sha256", bytes).slice(0, 16);
  }

  /**
   * All members and outside verifiers must agree on every signature, including deliberately unusual ones.
   * libsodium uses the same equation and is twice as fast, but rejects a few more edge cases. So OpenSSL
   * rechecks every rejection.
   */
  verify(message: Uint8Array, signature: Uint8Array): boolean {
    if (this.#verifiesWithSodium(message, signature)) return true;
    this.#key ??= createPublicKey({
      key: Buffer.concat([spkiPrefix, this.#bytes]),
      format: "der",
      type: "spki",
    });
    return verify(null, message, this.#key, signature);
  }

  #verifiesWithSodium(message: Uint8Array, signature: Uint8Array): boolean {
    const parts = [signature, message, this.#bytes];
    // The native function always reads 64 signature bytes, and accepts only ordinary ArrayBuffers.
    const isPlain = parts.every(
      ({ buffer, length }) => buffer instanceof ArrayBuffer && length > 0,
    );
    if (!isPlain || signature.length !== signatureLength) return false;
    const args = flattened(
      parts.map(({ buffer, byteOffset, length }) => [buffer, byteOffset, length]),
    );
    return sodiumFunction("crypto_sign_verify_detached")?.(...args) === true;
  }
}

/** The private key, held in a private field so that it is never printed. */
export class IdentityKey {
  readonly publicKey: IdentityPublicKey;
  readonly #key: KeyObject;
  /** The seed and the public key, for libsodium. It makes the same signatures as OpenSSL in half the time. */
  readonly #pair = lockedBytes(seedLength + publicKeyLength);

  /** `seed`: 32 secret bytes; the caller erases them. */
  constructor(seed: Uint8Array) {
    if (seed.length !== seedLength) {
      throw new HsmError("ERR_INVALID_ARGUMENT", `identity seed must have ${seedLength} bytes`);
    }
    const der = Buffer.concat([pkcs8Prefix, seed]);
    this.#key = createPrivateKey({ key: der, format: "der", type: "pkcs8" });
    der.fill(0);
    const spki = createPublicKey(this.#key).export({ format: "der", type: "spki" });
    this.publicKey = new IdentityPublicKey(spki.subarray(spkiPrefix.length));
    this.#pair?.set(seed);
    this.#pair?.set(spki.subarray(spkiPrefix.length), seedLength);
  }

  sign(message: Uint8Array): Uint8Array {
    const signature = Buffer.allocUnsafe(signatureLength);
    // The native function does not check the types of its arguments.
    const isUsable = this.#pair !== undefined && message instanceof Uint8Array;
    const status =
      isUsable && sodiumFunction("crypto_sign_detached")?.(signature, message, this.#pair);
    return status === 0 ? signature : sign(null, message, this.#key);
  }

  toJSON(): string {
    return `[IdentityKey ${this.publicKey.keyId}]`;
  }

  toString(): string {
    return this.toJSON();
  }
}
