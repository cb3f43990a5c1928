/**
 * @module AES-256-GCM and SHAKE256 for secrets. Node's ciphers and hashes leave copies of their output in memory, so
 * the addon is preferred. Whenever the addon fails, Node.js decides.
 */
import { createCipheriv, createDecipheriv, createHash } from "node:crypto";
import { loadElliptic, Status } from "./elliptic.js";
import { joinSecrets, secretBytes } from "./secrets.js";

export const tagLength = 16;

export interface GcmParameters {
  readonly key: Uint8Array;
  readonly nonce: Uint8Array;
  readonly associated: Uint8Array;
}

/** Returns ciphertext ‖ tag. */
export function encrypt({ key, nonce, associated }: GcmParameters, plain: Uint8Array): Uint8Array {
  const sealed = secretBytes(plain.length + tagLength);
  const status = loadElliptic()?.run("encrypt", "", sealed, key, nonce, associated, plain);
  if (status === Status.done) return sealed;
  const cipher = createCipheriv("aes-256-gcm", key, nonce).setAAD(associated);
  return joinSecrets([cipher.update(plain), cipher.final(), cipher.getAuthTag()]);
}

/** The caller erases the result. @throws Error if the tag is wrong */
export function decrypt({ key, nonce, associated }: GcmParameters, sealed: Uint8Array): Uint8Array {
  const plain = secretBytes(sealed.length - tagLength);
  const status = loadElliptic()?.run("decrypt", "", plain, key, nonce, associated, sealed);
  if (status === Status.done) return plain;
  const decipher = createDecipheriv("aes-256-gcm", key, nonce, { authTagLength: tagLength })
    .setAAD(associated)
    .setAuthTag(sealed.subarray(-tagLength));
  const unverified = decipher.update(sealed.subarray(0, -tagLength));
  try {
    // GCM buffers no data, so `final` only checks the tag.
    decipher.final();
    plain.set(unverified);
    return plain;
  } finally {
    unverified.fill(0);
  }
}

/** The caller erases the result. */
export function shake(length: number, ...parts: readonly Uint8Array[]): Uint8Array {
  const out = secretBytes(length);
  if (loadElliptic()?.run("shake", "", out, ...parts) === Status.done) return out;
  const hash = createHash("shake256", { outputLength: length });
  for (const part of parts) hash.update(part);
  return hash.digest();
}
