/**
 * @module The Merkle tree of RFC 6962, section 2.1: incremental roots, inclusion proofs and consistency
 * proofs. Leaves are passed as their hashes.
 */
import { HsmError } from "../../base/errors.js";
import { sha256 } from "../../base/util/sha256.js";

export const hashLength = 32;
const leafPrefix = Buffer.of(0);
const nodePrefix = Buffer.of(1);

/** Returns the hash of leaf `index`, counted from 0. The subtrees of `base` replace its leaves, which may be lost. */
export type LeafHashes = ((index: number) => Uint8Array) & { readonly base?: GrowingTree };

export function leafHash(entry: Uint8Array): Buffer {
  return sha256(leafPrefix, entry);
}

function nodeHash(left: Uint8Array, right: Uint8Array): Buffer {
  return sha256(nodePrefix, left, right);
}

/** An append-only tree. It stores only the roots of its full subtrees, one for each set bit of `size`. */
export class GrowingTree {
  #size: number;
  /** The largest subtree first. */
  readonly #subtrees: Buffer[];

  /**
   * An empty tree, or one restored from `size` and `subtrees`.
   * @throws HsmError `ERR_INVALID_ARGUMENT`
   */
  constructor(size = 0, subtrees: readonly Uint8Array[] = []) {
    const isValidSize = Number.isSafeInteger(size) && size >= 0 && onesOf(size) === subtrees.length;
    if (!isValidSize || subtrees.some(({ length }) => length !== hashLength)) {
      throw new HsmError(
        "ERR_INVALID_ARGUMENT",
        `${subtrees.length} subtrees do not form a tree of ${size} leaves`,
      );
    }
    this.#size = size;
    this.#subtrees = subtrees.map((one) => Buffer.from(one));
  }

  get size(): number {
    return this.#size;
  }

  get subtrees(): readonly Uint8Array[] {
    return this.#subtrees;
  }

  /** Appends the leaf `count` times. Repeated leaves are added as whole subtrees. */
  append(leaf: Uint8Array, count = 1): void {
    for (let rest = count; rest > 0;) {
      let subtree: Buffer = Buffer.from(leaf);
      let leaves = 1;
      for (; 2 * leaves <= rest && this.#size % (2 * leaves) === 0; leaves *= 2) {
        subtree = nodeHash(subtree, subtree);
      }
      for (let before = this.#size / leaves; before % 2 === 1; before = half(before)) {
        subtree = nodeHash(this.#subtrees.pop() ?? leaf, subtree);
      }
      this.#subtrees.push(subtree);
      this.#size += leaves;
      rest -= leaves;
    }
  }

  /** The tree of those leaves from `from` to `to` − 1 that this one has. They must be whole subtrees. */
  slice(from: number, to: number): GrowingTree {
    const size = Math.max(0, Math.min(to, this.#size) - from);
    const first = onesOf(from);
    return new GrowingTree(size, this.#subtrees.slice(first, first + onesOf(size)));
  }

  /** The root of the empty tree is the hash of the empty string. */
  root(): Buffer {
    const [last, ...larger] = this.#subtrees.toReversed();
    if (last === undefined) return sha256();
    return larger.reduce((right, left) => nodeHash(left, right), last);
  }
}

/** The audit path of leaf `index` in the tree of the first `size` leaves. */
export function inclusionProof(index: number, size: number, leaves: LeafHashes): Buffer[] {
  if (!(index >= 0 && index < size)) throw new RangeError(`no leaf ${index} in a tree of ${size}`);
  const path = (at: number, from: number, to: number): Buffer[] => {
    if (to - from === 1) return [];
    const middle = from + splitOf(to - from);
    return at < middle
      ? [...path(at, from, middle), subtreeHash(middle, to, leaves)]
      : [...path(at, middle, to), subtreeHash(from, middle, leaves)];
  };
  return path(index, 0, size);
}

/** Whether `proof` shows that the tree of `size` leaves with this root has `leaf` at `index`. */
export function isIncluded(
  { index, size, leaf }: { index: number; size: number; leaf: Uint8Array },
  proof: readonly Uint8Array[],
  root: Uint8Array,
): boolean {
  if (!(index >= 0 && index < size)) return false;
  let hash: Buffer = Buffer.from(leaf);
  let [at, last] = [index, size - 1];
  for (const other of proof) {
    if (last === 0) return false;
    if (at % 2 === 1 || at === last) {
      hash = nodeHash(other, hash);
      while (at % 2 === 0 && at !== 0) [at, last] = [half(at), half(last)];
    } else hash = nodeHash(hash, other);
    [at, last] = [half(at), half(last)];
  }
  return last === 0 && hash.equals(root);
}

/** Proves that the first `older` of `newer` leaves are the tree of `older` leaves. */
export function consistencyProof(older: number, newer: number, leaves: LeafHashes): Buffer[] {
  if (!(older >= 1 && older <= newer))
    throw new RangeError(`a tree of ${newer} leaves cannot extend one of ${older}`);
  const path = (size: number, from: number, to: number, isKnown: boolean): Buffer[] => {
    if (size === to - from) return isKnown ? [] : [subtreeHash(from, to, leaves)];
    const middle = from + splitOf(to - from);
    return size <= middle - from
      ? [...path(size, from, middle, isKnown), subtreeHash(middle, to, leaves)]
      : [...path(size - (middle - from), middle, to, false), subtreeHash(from, middle, leaves)];
  };
  return path(older, 0, newer, true);
}

export interface TreeHead {
  readonly size: number;
  readonly root: Uint8Array;
}

/** Whether `proof` shows that the tree `newer` begins with all of the tree `older`. */
export function isConsistent(
  older: TreeHead,
  newer: TreeHead,
  proof: readonly Uint8Array[],
): boolean {
  if (older.size < 1 || older.size > newer.size) return false;
  if (older.size === newer.size)
    return proof.length === 0 && Buffer.compare(older.root, newer.root) === 0;
  const isWholeSubtree = onesOf(older.size) === 1;
  const [first, ...rest] = isWholeSubtree ? [older.root, ...proof] : proof;
  if (first === undefined) return false;
  let [at, last] = [older.size - 1, newer.size - 1];
  while (at % 2 === 1) [at, last] = [half(at), half(last)];
  let before: Buffer = Buffer.from(first);
  let after = before;
  for (const other of rest) {
    if (last === 0) return false;
    if (at % 2 === 1 || at === last) {
      [before, after] = [nodeHash(other, before), nodeHash(other, after)];
      while (at % 2 === 0 && at !== 0) [at, last] = [half(at), half(last)];
    } else after = nodeHash(after, other);
    [at, last] = [half(at), half(last)];
  }
  return last === 0 && before.equals(older.root) && after.equals(newer.root);
}

/** Root of the leaves `from`…`to` − 1. */
function subtreeHash(from: number, to: number, leaves: LeafHashes): Buffer {
  const tree = leaves.base?.slice(from, to) ?? new GrowingTree();
  for (let index = from + tree.size; index < to; index++) tree.append(leaves(index));
  return tree.root();
}

/** The largest power of two below `size`, which is at least 2. */
function splitOf(size: number): number {
  let split = 1;
  while (split * 2 < size) split *= 2;
  return split;
}

// Bit operators would truncate to 32 bits.
function half(value: number): number {
  return Math.floor(value / 2);
}

function onesOf(value: number): number {
  return value.toString(2).replaceAll("0", "").length;
}
