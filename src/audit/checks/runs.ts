/**
 * @module A sorted set of number ranges with fast lookup and insertion. A NATS administrator can reorder a
 * stream arbitrarily, and that must not make an audit take days.
 */

const maxInBlock = 512;

export class Runs<R extends { readonly first: number }> {
  /** Only the first block can be empty. */
  readonly #blocks: R[][] = [[]];

  /** The last run that starts at or before `n`, and the next one. */
  around(n: number): { readonly before: R | undefined; readonly after: R | undefined } {
    const [at, place] = this.#find(n);
    const block = this.#blocks[at];
    return { before: block?.[place], after: block?.[place + 1] ?? this.#blocks[at + 1]?.[0] };
  }

  insert(run: R): void {
    const [at, place] = this.#find(run.first);
    const block = this.#blocks[at] ?? [];
    block.splice(place + 1, 0, run);
    if (block.length > maxInBlock) this.#blocks.splice(at + 1, 0, block.splice(maxInBlock / 2));
  }

  remove(run: R): void {
    const [at, place] = this.#find(run.first);
    const block = this.#blocks[at] ?? [];
    block.splice(place, 1);
    if (block.length === 0 && this.#blocks.length > 1) this.#blocks.splice(at, 1);
  }

  *[Symbol.iterator](): Generator<R> {
    for (const block of this.#blocks) yield* block;
  }

  /** Block, and place in it, of the last run that starts at or before `n`; place -1 when there is none. */
  #find(n: number): [block: number, place: number] {
    const at = Math.max(0, countLeading(this.#blocks, ([run]) => (run?.first ?? n) <= n) - 1);
    return [at, countLeading(this.#blocks[at] ?? [], ({ first }) => first <= n) - 1];
  }
}

/** A binary search for the number of items that pass the test. They must precede all others. */
export function countLeading<T>(sorted: readonly T[], test: (one: T) => boolean): number {
  let [low, high] = [0, sorted.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    const one = sorted[middle];
    if (one !== undefined && test(one)) low = middle + 1;
    else high = middle;
  }
  return low;
}
