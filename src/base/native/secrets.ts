/** @module Keeps secrets out of the JavaScript heap, whose garbage collector leaves copies behind. */
import { HsmError } from "../errors.js";
import { loadElliptic } from "./elliptic.js";

/** A handle to locked memory or, without the addon, bytes in shared memory. Both are valid in every thread. */
export type Secret = number | Uint8Array;

const abandoned = new FinalizationRegistry(eraseSecret);

/** Copies the bytes, which the caller erases. A handle is erased at the latest when this thread ends. */
export function holdSecret(bytes: Uint8Array): Secret {
  const handle = loadElliptic()?.hold(bytes);
  if (handle === 0) throw new HsmError("ERR_INTERNAL", "there is no memory for a key share");
  if (handle !== undefined) return handle;
  const shared = new Uint8Array(new SharedArrayBuffer(bytes.length));
  shared.set(bytes);
  return shared;
}

export function eraseSecret(secret: Secret): void {
  if (typeof secret === "number") loadElliptic()?.erase(secret);
  else secret.fill(0);
}

/** Covers a program that drops `owner` without erasing it. */
export function eraseWhenCollected(owner: object, secret: Secret): void {
  if (typeof secret === "number") abandoned.register(owner, secret);
}

/** A copy that the caller erases. It is empty or zeroed if the secret is erased. */
export function revealSecret(secret: Secret): Uint8Array {
  if (typeof secret !== "number") return joinSecrets([secret]);
  return new Uint8Array(loadElliptic()?.reveal(secret) ?? new ArrayBuffer(0));
}

/** Lends a copy to a synchronous function. */
export function withSecret<T>(secret: Secret, use: (bytes: Uint8Array) => T): T {
  const bytes = revealSecret(secret);
  try {
    return use(bytes);
  } finally {
    bytes.fill(0);
  }
}

/** A buffer that never moves, for a secret in transit. `new Uint8Array(64)` would be inside the heap. */
export function secretBytes(length: number): Uint8Array {
  return new Uint8Array(new ArrayBuffer(length));
}

/** Concatenates into `secretBytes`. */
export function joinSecrets(parts: readonly Uint8Array[]): Uint8Array {
  const joined = secretBytes(parts.reduce((length, part) => length + part.length, 0));
  let offset = 0;
  for (const part of parts) {
    joined.set(part, offset);
    offset += part.length;
  }
  return joined;
}
