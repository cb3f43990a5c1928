/**
 * @module Frames of the module's protocol: four bytes of length, big-endian, then the payload
 * (docs/reference/pkcs11-protocol.md).
 */
import { HsmError } from "../../base/errors.js";

/** Fits the longest Ed25519 message, and bounds the memory that an untrusted peer can claim. */
export const maxRequestBytes: number = 65 * 1024;

/** The frame around a payload. */
export function frame(payload: Uint8Array): Buffer {
  const framed = Buffer.allocUnsafe(4 + payload.length);
  framed.writeUInt32BE(payload.length);
  framed.set(payload, 4);
  return framed;
}

/** Splits a byte stream into payloads. It allocates for the bytes received, not for the announced length. */
export class FrameReader {
  readonly #maxBytes: number;
  #pending: Buffer = Buffer.alloc(0);

  constructor(maxBytes: number = maxRequestBytes) {
    this.#maxBytes = maxBytes;
  }

  /** Whether a frame has begun and not ended. */
  get isPartial(): boolean {
    return this.#pending.length > 0;
  }

  /**
   * Returns the payloads that `chunk` completes; the caller erases them. Erases `chunk`, which may hold a PIN.
   * @throws HsmError `ERR_INVALID_MESSAGE` for an empty or oversized frame
   */
  push(chunk: Uint8Array): Buffer[] {
    const all = Buffer.concat([this.#pending, chunk]);
    let rest = all;
    this.erase();
    chunk.fill(0);
    const payloads: Buffer[] = [];
    while (rest.length >= 4) {
      const length = rest.readUInt32BE();
      if (length < 1 || length > this.#maxBytes) {
        all.fill(0);
        throw new HsmError("ERR_INVALID_MESSAGE", `invalid frame length of ${length} bytes`);
      }
      if (rest.length < 4 + length) break;
      payloads.push(rest.subarray(4, 4 + length));
      rest = rest.subarray(4 + length);
    }
    this.#pending = rest;
    return payloads;
  }

  /** Erases an incomplete frame. */
  erase(): void {
    this.#pending.fill(0);
  }
}
