/** @module The protocol's primitive values: big-endian numbers, and strings with two bytes of length. */
import { HsmError } from "../../base/errors.js";
import { asBuffer, strictUtf8 } from "../../base/util/encoding.js";

/** Reads values from a payload. Reading past the end throws `ERR_INVALID_MESSAGE`. */
export class Reader {
  readonly #bytes: Buffer;
  #offset = 0;

  constructor(payload: Uint8Array) {
    this.#bytes = asBuffer(payload);
  }

  u8(): number {
    return this.#bytes.readUInt8(this.#skip(1));
  }

  bool(): boolean {
    const value = this.u8();
    if (value > 1) throw new HsmError("ERR_INVALID_MESSAGE", `${value} is not a boolean`);
    return value === 1;
  }

  u16(): number {
    return this.#bytes.readUInt16BE(this.#skip(2));
  }

  u32(): number {
    return this.#bytes.readUInt32BE(this.#skip(4));
  }

  u64(): bigint {
    return this.#bytes.readBigUInt64BE(this.#skip(8));
  }

  /** Exactly `size` bytes, as a view of the payload. */
  fixed(size: number): Buffer {
    const start = this.#skip(size);
    return this.#bytes.subarray(start, start + size);
  }

  /** Moves past `size` bytes, and returns their offset. */
  #skip(size: number): number {
    const start = this.#offset;
    if (start + size > this.#bytes.length)
      throw new HsmError("ERR_INVALID_MESSAGE", "the payload is truncated");
    this.#offset += size;
    return start;
  }

  /** A string of bytes, copied: it outlives the payload. */
  bytes(): Buffer {
    return Buffer.from(this.fixed(this.u16()));
  }

  /** A byte string as a view, so that erasing the payload erases it. */
  secret(): Buffer {
    return this.fixed(this.u16());
  }

  /** A string of UTF-8. */
  text(): string {
    try {
      return strictUtf8.decode(this.fixed(this.u16()));
    } catch (cause) {
      throw new HsmError("ERR_INVALID_MESSAGE", "text is not UTF-8", { cause });
    }
  }

  get isAtEnd(): boolean {
    return this.#offset === this.#bytes.length;
  }

  /** To be called after the last value: nothing may be left. */
  end(): void {
    const left = this.#bytes.length - this.#offset;
    if (left > 0)
      throw new HsmError("ERR_INVALID_MESSAGE", `the payload has ${left} trailing bytes`);
  }
}

/** Builds a payload. Values out of range are programming mistakes and throw `RangeError`. */
export class Writer {
  readonly #chunks: Uint8Array[] = [];
  #size = 0;

  get size(): number {
    return this.#size;
  }

  u8(value: number): this {
    const chunk = Buffer.alloc(1);
    chunk.writeUInt8(value);
    return this.fixed(chunk);
  }

  u16(value: number): this {
    const chunk = Buffer.alloc(2);
    chunk.writeUInt16BE(value);
    return this.fixed(chunk);
  }

  u32(value: number): this {
    const chunk = Buffer.alloc(4);
    chunk.writeUInt32BE(value);
    return this.fixed(chunk);
  }

  u64(value: bigint): this {
    const chunk = Buffer.alloc(8);
    chunk.writeBigUInt64BE(value);
    return this.fixed(chunk);
  }

  fixed(bytes: Uint8Array): this {
    this.#chunks.push(bytes);
    this.#size += bytes.length;
    return this;
  }

  bytes(value: Uint8Array): this {
    return this.u16(value.length).fixed(value);
  }

  text(value: string): this {
    return this.bytes(Buffer.from(value, "utf8"));
  }

  finish(): Buffer {
    return Buffer.concat(this.#chunks, this.#size);
  }
}
