/**
 * @module Stores message hashes as 4-byte tags, computed from the whole hash with secret random factors. Two
 * messages collide with probability 2^-32 per audit. An attacker who spends 2^48 tries on two hashes that
 * agree in the low 12 bits of all eight words raises that to 2^-20.
 */
import { getRandomValues } from "node:crypto";

const marksPerChunk = 4096;
/** A session has a handful of events, a node millions of messages. */
const marksAtFirst = 4;

const hashWords = new Uint32Array(8);
const hashBytes = Buffer.from(hashWords.buffer);
const secretFactors = getRandomValues(new Uint32Array(hashWords.length));

export class HashTags {
  // Chunks avoid the copying and the unused space of one growing array.
  readonly #chunks: Uint32Array[] = [];
  #count = 0;

  get count(): number {
    return this.#count;
  }

  isAt(index: number, hash: string): boolean {
    return this.#at(index) === markOf(hash);
  }

  append(hash: string): void {
    this.#add(markOf(hash));
  }

  appendAll(other: HashTags): void {
    for (let index = 0; index < other.#count; index++) this.#add(other.#at(index));
  }

  #at(index: number): number {
    return this.#chunks[Math.floor(index / marksPerChunk)]?.[index % marksPerChunk] ?? 0;
  }

  #add(mark: number): void {
    const index = Math.floor(this.#count / marksPerChunk);
    const place = this.#count % marksPerChunk;
    let chunk = this.#chunks[index];
    if (chunk === undefined || place === chunk.length) {
      const grown = new Uint32Array(index > 0 ? marksPerChunk : Math.max(marksAtFirst, 2 * place));
      grown.set(chunk ?? []);
      this.#chunks[index] = chunk = grown;
    }
    chunk[place] = mark;
    this.#count++;
  }
}

/** The 4-byte tag of a message hash. */
export function markOf(hash: string): number {
  hashBytes.write(hash, "hex");
  let sum = 0;
  for (let index = 0; index < hashWords.length; index++) {
    sum += Math.imul(hashWords[index] ?? 0, secretFactors[index] ?? 0);
  }
  return sum >>> 0;
}
