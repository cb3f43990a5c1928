/** @module SHA-256 of short public values, at a third of the cost of `createHash`. */
import { hash } from "node:crypto";

/** Hashes the concatenation. The parts and the digest pass through Node's shared pool, so none may be secret. */
export function sha256(...parts: readonly Uint8Array[]): Buffer {
  // Memory of its own for the digest would cost more than the hash.
  return Buffer.from(hash("sha256", Buffer.concat(parts), "binary"), "binary");
}
