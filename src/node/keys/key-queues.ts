/** @module One queue for each key. A key's steps run one at a time, and never wait for another key's. */

export class KeyQueues {
  /** The last step of each queue that is not empty. */
  readonly #tails = new Map<string, Promise<void>>();

  /**
   * Runs a step after the key's earlier steps, whether or not they failed. A step must never wait for a later step of
   * its own key.
   */
  run(key: string, step: () => Promise<void>): Promise<void> {
    const result = (this.#tails.get(key) ?? Promise.resolve()).then(step);
    const leave = (): void => {
      if (this.#tails.get(key) === tail) this.#tails.delete(key);
    };
    const tail: Promise<void> = result.then(leave, leave);
    this.#tails.set(key, tail);
    return result;
  }

  /** Resolves when no step is running. */
  async idle(): Promise<void> {
    while (this.#tails.size > 0) await Promise.all(this.#tails.values());
  }
}
