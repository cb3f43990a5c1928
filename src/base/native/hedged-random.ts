/**
 * @module Random bytes for nonces that reveal a key share if they repeat. OpenSSL's generator lives in the process, so
 * every copy of a memory snapshot continues with the same output. The kernel reseeds its generator when the hypervisor
 * reports a restore. If it does not, the clock and the caller's context still separate the copies.
 */
import { createHash, randomBytes } from "node:crypto";
import { openSync, readSync } from "node:fs";
import { shake } from "./symmetric.js";

const seedLength = 32;

/** Stays open for the life of the thread. */
let kernel: number | undefined;

/** A random source whose output also depends on `context`: what the nonces will be used for. */
export function hedgedRandom(...context: readonly Uint8Array[]): (length: number) => Uint8Array {
  const purpose = createHash("sha256");
  for (const part of context) purpose.update(`${part.length}:`).update(part);
  const digest = purpose.digest();
  return (length) => {
    const seeds = [kernelBytes(), randomBytes(seedLength)];
    const clocks = Buffer.from(`${Date.now()} ${process.hrtime.bigint()}`);
    const output = shake(length, digest, ...seeds, clocks);
    for (const seed of seeds) seed.fill(0);
    return output;
  };
}

/** Zeros if the device cannot be read. The other inputs remain, and signing must not stop for it. */
function kernelBytes(): Uint8Array {
  const bytes = Buffer.allocUnsafeSlow(seedLength).fill(0);
  try {
    kernel ??= openSync("/dev/urandom", "r");
    readSync(kernel, bytes);
  } catch {
    // The next call tries again.
  }
  return bytes;
}
