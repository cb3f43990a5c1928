/**
 * @module Remembers each judged request: its id, its message, and the parties that may still answer. A log has
 * millions, so this is an open-addressing hash table of about 26 bytes per request. Ids are stored as 8 bytes
 * of a keyed hash, so clients cannot choose collisions. With a million requests, one audit in thirty million
 * has a chance collision, and reports a false duplicate.
 */
import { hash, randomBytes } from "node:crypto";
import { markOf } from "./marks.js";

/** Layout: hash of client and request id 8 ‖ parties that have not answered 4 ‖ closed flag 1 ‖ message tag 4 */
const recordLength = 17;
const idLength = 8;
const pendingOffset = 8;
const closedAt = 12;
const markAt = 13;
const recordsPerChunk = 2048;

/** Request ids are unique only per client. */
interface Name {
  readonly client: string;
  readonly rid: string;
}

export class Settled {
  readonly #chunks: Buffer[] = [];
  readonly #secret = randomBytes(16).toString("hex");
  /** Record number + 1, 0 for an empty slot. Never more than two thirds full. */
  #slots = new Uint32Array(1024);
  #count = 0;

  /** `message` is the request's hash. `pending` lists the parties that were asked and have not answered. */
  add(name: Name, message: string, isClosed: boolean, pending: readonly number[]): void {
    if (3 * (this.#count + 1) > 2 * this.#slots.length) this.#grow();
    if (this.#count % recordsPerChunk === 0) {
      this.#chunks.push(Buffer.alloc(recordsPerChunk * recordLength));
    }
    const id = this.#idOf(name);
    const record = this.#record(this.#count);
    id.copy(record);
    record.writeUInt32LE(maskOf(pending), pendingOffset);
    record.writeUInt8(Number(isClosed), closedAt);
    record.writeUInt32LE(markOf(message), markAt);
    this.#slots[this.#slotOf(id)] = ++this.#count;
  }

  has(name: Name): boolean {
    return this.#find(name) !== undefined;
  }

  /** Whether the request has this message hash. */
  isOf(name: Name, message: string): boolean {
    return this.#find(name)?.readUInt32LE(markAt) === markOf(message);
  }

  /** Marks the request as closed, and returns whether it already was. */
  close(name: Name): boolean {
    const record = this.#find(name);
    const wasClosed = record?.readUInt8(closedAt) === 1;
    record?.writeUInt8(1, closedAt);
    return wasClosed;
  }

  /** Marks the party as having answered, and returns whether its answer was outstanding. */
  takePending(name: Name, party: number): boolean {
    const record = this.#find(name);
    const pending = record?.readUInt32LE(pendingOffset) ?? 0;
    const bit = maskOf([party]);
    if ((pending & bit) === 0) return false;
    record?.writeUInt32LE((pending ^ bit) >>> 0, pendingOffset);
    return true;
  }

  #find(name: Name): Buffer | undefined {
    const found = this.#slots[this.#slotOf(this.#idOf(name))] ?? 0;
    return found === 0 ? undefined : this.#record(found - 1);
  }

  #idOf({ client, rid }: Name): Buffer {
    return hash("sha256", `${this.#secret} ${client} ${rid}`, "buffer").subarray(0, idLength);
  }

  /** The slot that has the id, or the empty slot where it belongs. */
  #slotOf(id: Buffer): number {
    const mask = this.#slots.length - 1;
    let slot = id.readUInt32LE() & mask;
    for (;;) {
      const found = this.#slots[slot] ?? 0;
      if (found === 0 || id.equals(this.#record(found - 1).subarray(0, idLength))) return slot;
      slot = (slot + 1) & mask;
    }
  }

  #record(index: number): Buffer {
    const at = (index % recordsPerChunk) * recordLength;
    const chunk = this.#chunks[Math.floor(index / recordsPerChunk)];
    if (chunk === undefined) throw new RangeError(`no record ${index}`);
    return chunk.subarray(at, at + recordLength);
  }

  #grow(): void {
    this.#slots = new Uint32Array(2 * this.#slots.length);
    for (let index = 0; index < this.#count; index++) {
      this.#slots[this.#slotOf(this.#record(index).subarray(0, idLength))] = index + 1;
    }
  }
}

/** A bit for each of at most 32 parties. */
function maskOf(parties: readonly number[]): number {
  return parties.reduce((mask, party) => (mask | (1 << (party - 1))) >>> 0, 0);
}
