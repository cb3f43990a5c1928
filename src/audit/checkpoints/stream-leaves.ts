/**
 * @module Stores the Merkle leaves of THSM_REQ in 32 bytes per request. Missing entries take no memory,
 * because sequence numbers are untrusted and a gap may have any size.
 */
import { leafOfMessage, emptyLeaf } from "../../streams/checkpoint/checkpoint.js";
import { hashLength, type GrowingTree } from "../../streams/checkpoint/merkle.js";
import { Runs } from "../checks/runs.js";

const leavesPerChunk = 4096;

/** A range of consecutive leaves that are present. */
interface LeafRange {
  /** The zero-based index of its first leaf in the stream. */
  readonly first: number;
  /** The index of that leaf in storage. */
  readonly at: number;
}

export class StreamLeaves {
  // Chunks avoid the copying and the unused space of one growing buffer.
  readonly #chunks: Buffer[] = [];
  readonly #runs = new Runs<LeafRange>();
  #size = 0;
  #count = 0;

  constructor() {
    this.#runs.insert({ first: 0, at: 0 });
  }

  get size(): number {
    return this.#size;
  }

  /** The last entry of the last gap that begins among the first `size` entries, or 0. */
  gapEnd(size: number): number {
    const { before: run, after: next } = this.#runs.around(size - 1);
    if (run === undefined) return 0;
    return next !== undefined && size - run.first > next.at - run.at ? next.first : run.first;
  }

  /** Adds the next entry. `hash` is undefined for a malformed entry, which gets the same leaf as a missing one. */
  entry(seq: number, hash: string | undefined): void {
    if (seq <= this.#size) return;
    if (seq - 1 > this.#size) this.#runs.insert({ first: seq - 1, at: this.#count });
    this.#size = seq;
    const at = (this.#count++ % leavesPerChunk) * hashLength;
    if (at === 0) this.#chunks.push(Buffer.alloc(leavesPerChunk * hashLength));
    const leaf = hash === undefined ? emptyLeaf : leafOfMessage(hash);
    leaf.copy(this.#chunks.at(-1) ?? leaf, at);
  }

  /** Leaf `index`, from 0. @throws RangeError beyond the end */
  at(index: number): Uint8Array {
    return this.#from(index).leaf;
  }

  /**
   * Appends leaves to `tree` until it has `size` leaves.
   * @throws RangeError beyond the end
   */
  grow(tree: GrowingTree, size: number): void {
    while (tree.size < size) {
      const { leaf, count } = this.#from(tree.size);
      tree.append(leaf, Math.min(count, size - tree.size));
    }
  }

  /** The leaf at `index`, and a lower bound on how often it repeats from there. */
  #from(index: number): { readonly leaf: Uint8Array; readonly count: number } {
    if (index >= this.#size) throw new RangeError(`no leaf ${index}`);
    const { before: run, after: next } = this.#runs.around(index);
    const place = (run?.at ?? 0) + index - (run?.first ?? 0);
    if (next !== undefined && place >= next.at) {
      return { leaf: emptyLeaf, count: next.first - index };
    }
    const at = (place % leavesPerChunk) * hashLength;
    const chunk = this.#chunks[Math.floor(place / leavesPerChunk)] ?? emptyLeaf;
    return { leaf: chunk.subarray(at, at + hashLength), count: 1 };
  }
}
