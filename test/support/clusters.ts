/** @module The clusters of a suite whose scenarios run concurrently. */

interface Closable {
  close(): Promise<void>;
}

export class Clusters {
  readonly #open: Closable[] = [];
  #starting: Promise<unknown> = Promise.resolve();

  /** Starts one cluster at a time: on a busy machine, a dozen nodes at once would miss their start deadline. */
  start<T extends Closable>(create: () => Promise<T>): Promise<T> {
    const result = this.#starting.then(async () => {
      const cluster = await create();
      this.#open.push(cluster);
      return cluster;
    });
    this.#starting = Promise.allSettled([result]);
    return result;
  }

  /** Closes all at once: a process may carry the environment mark of another cluster that started meanwhile. */
  async close(): Promise<void> {
    await Promise.all(this.#open.splice(0).map((cluster) => cluster.close()));
  }
}
