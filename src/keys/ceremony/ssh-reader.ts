/** @module Reads the SSH wire format (RFC 4251, section 5), for signatures and private key files. */

/** Returns views of the input and no copies, so that erasing the input erases a secret in it. */
export class SshReader {
  #rest: Buffer;
  readonly #malformed: () => Error;

  /** `malformed` creates the error for input that is too short or too long. */
  constructor(bytes: Buffer, malformed: () => Error) {
    this.#rest = bytes;
    this.#malformed = malformed;
  }

  fixed(length: number): Buffer {
    if (length > this.#rest.length) throw this.#malformed();
    const bytes = this.#rest.subarray(0, length);
    this.#rest = this.#rest.subarray(length);
    return bytes;
  }

  uint32(): number {
    return this.fixed(4).readUInt32BE();
  }

  string(): Buffer {
    return this.fixed(this.uint32());
  }

  text(): string {
    return this.string().toString("latin1");
  }

  end(): void {
    if (this.#rest.length > 0) throw this.#malformed();
  }
}
