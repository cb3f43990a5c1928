/**
 * @module AES-256-GCM, SHAKE256, HMAC-SHA256 and X25519 for secrets. Node's functions leave copies of their keys and
 * output in memory, so the addon is preferred. Programs other than nodes may lack it, and then use those functions.
 */
import {
  createCipheriv,
  createDecipheriv,
  createHmac,
  createPrivateKey,
  createPublicKey,
  diffieHellman,
} from "node:crypto";
import { HsmError } from "../errors.js";
import { loadElliptic, Status } from "./elliptic.js";
import { joinSecrets, secretBytes, withSecret, type Secret } from "./secrets.js";

export const tagLength = 16;

export interface GcmParameters {
  readonly key: Uint8Array;
  readonly nonce: Uint8Array;
  readonly associated: Uint8Array;
}

/** Returns ciphertext ‖ tag. */
export function encrypt({ key, nonce, associated }: GcmParameters, plain: Uint8Array): Uint8Array {
  const encrypted = secretBytes(plain.length + tagLength);
  const status = loadElliptic()?.run("encrypt", "", encrypted, key, nonce, associated, plain);
  if (status === Status.done) return encrypted;
  const cipher = createCipheriv("aes-256-gcm", key, nonce).setAAD(associated);
  return joinSecrets([cipher.update(plain), cipher.final(), cipher.getAuthTag()]);
}

/** The caller erases the result. @throws Error if the tag is wrong */
export function decrypt(
  { key, nonce, associated }: GcmParameters,
  encrypted: Uint8Array,
): Uint8Array {
  const plain = secretBytes(encrypted.length - tagLength);
  const status = loadElliptic()?.run("decrypt", "", plain, key, nonce, associated, encrypted);
  if (status === Status.done) return plain;
  const decipher = createDecipheriv("aes-256-gcm", key, nonce, { authTagLength: tagLength })
    .setAAD(associated)
    .setAuthTag(encrypted.subarray(-tagLength));
  const unverified = decipher.update(encrypted.subarray(0, -tagLength));
  try {
    // GCM buffers no data, so `final` only checks the tag.
    decipher.final();
    plain.set(unverified);
    return plain;
  } finally {
    unverified.fill(0);
  }
}

/** SHAKE256, which only nodes use. The caller erases the result. @throws HsmError `ERR_INTERNAL` without the addon */
export function shake(length: number, ...parts: readonly Uint8Array[]): Uint8Array {
  const out = secretBytes(length);
  if (loadElliptic()?.run("shake", "", out, ...parts) === Status.done) return out;
  throw new HsmError("ERR_INTERNAL", "the native addon cannot compute SHAKE256");
}

/** The caller erases the result. */
export function hmac(key: Uint8Array, message: Uint8Array): Uint8Array {
  const out = secretBytes(32);
  if (loadElliptic()?.run("hmac", "", out, key, message) !== Status.done)
    out.set(createHmac("sha256", key).update(message).digest());
  return out;
}

/** The DER that precedes an X25519 private key in PKCS #8. */
const pkcs8Prefix = Buffer.from("302e020100300506032b656e04220420", "hex");

/** RFC 7748. The caller erases the result. @throws Error for an invalid or erased key, and if the result is 0 */
export function x25519(own: Secret, peer: Uint8Array): Uint8Array {
  const out = secretBytes(32);
  const status = loadElliptic()?.run("x25519", "", out, own, peer);
  if (status === Status.done) return out;
  // Otherwise any sender could make Node.js copy the private key, with an invalid key of its own.
  if (status !== undefined) throw new Error("X25519 has refused a key");
  const x = Buffer.from(peer).toString("base64url");
  const publicKey = createPublicKey({ key: { kty: "OKP", crv: "X25519", x }, format: "jwk" });
  const privateKey = withSecret(own, (bytes) =>
    createPrivateKey({ key: Buffer.concat([pkcs8Prefix, bytes]), format: "der", type: "pkcs8" }),
  );
  out.set(diffieHellman({ privateKey, publicKey }));
  return out;
}
