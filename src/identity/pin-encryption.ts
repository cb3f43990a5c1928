/** @module Encrypts a seed under a PIN or recovery passphrase, with scrypt (RFC 7914) and AES-256-GCM. */
import { createCipheriv, createDecipheriv, randomBytes, scrypt } from "node:crypto";
import { fromBase64url, toBase64url } from "../base/util/encoding.js";

/** The cost of scrypt for new files: 32 MiB and about 0.1 s per guess. */
export const cost = { scryptN: 32768, scryptR: 8, scryptP: 1 };
const keyLength = 32;
const nonceLength = 12;
const tagLength = 16;

/** base64url. `secret` is ciphertext and tag. */
export interface EncryptedSeed {
  readonly salt: string;
  readonly nonce: string;
  readonly secret: string;
}

/** The key-encryption key. Slow by design. Throws what scrypt throws for impossible parameters. */
export async function deriveKey(
  text: string | Uint8Array,
  salt: string,
  parameters: { scryptN?: number; scryptR?: number; scryptP?: number },
): Promise<Uint8Array> {
  const { scryptN: N, scryptR: r, scryptP: p } = { ...cost, ...parameters };
  const password = Buffer.from(text);
  const options = { N, r, p, maxmem: 256 * N * r };
  return await new Promise((resolve, reject) => {
    // OpenSSL leaves the last block of the output on its thread's stack. A spare block does not change the first one.
    scrypt(password, fromBase64url(salt, "salt"), 2 * keyLength, options, (error, key) => {
      password.fill(0);
      if (error === null) resolve(key.subarray(0, keyLength));
      else reject(error);
    });
  });
}

export function encryptSeed(
  seed: Uint8Array,
  salt: string,
  key: Uint8Array,
  associatedData: Uint8Array,
): EncryptedSeed {
  const nonce = randomBytes(nonceLength);
  const cipher = createCipheriv("aes-256-gcm", key, nonce).setAAD(associatedData);
  const secret = Buffer.concat([cipher.update(seed), cipher.final(), cipher.getAuthTag()]);
  return { salt, nonce: toBase64url(nonce), secret: toBase64url(secret) };
}

/** Decrypts the seed. Undefined when the key is not the one that it was encrypted with. */
export function openSeed(
  { nonce, secret }: EncryptedSeed,
  key: Uint8Array,
  associatedData: Uint8Array,
): Uint8Array | undefined {
  const encrypted = fromBase64url(secret, "secret");
  try {
    const iv = fromBase64url(nonce, "nonce");
    const decipher = createDecipheriv("aes-256-gcm", key, iv, { authTagLength: tagLength })
      .setAAD(associatedData)
      .setAuthTag(encrypted.subarray(-tagLength));
    // GCM returns the whole seed from `update`, and `final` throws for a wrong key.
    const seed = decipher.update(encrypted.subarray(0, -tagLength));
    decipher.final();
    return seed;
  } catch {
    return undefined;
  }
}
