/**
 * @module Piscina whose threads can be ended at any time. Node.js aborts the whole process when a thread is
 * ended while it still loads its modules, as in a program that is told to stop right after its start.
 */
import { once } from "node:events";
import { Piscina } from "piscina";

export class ThreadPool<Task, Result> extends Piscina<Task, Result> {
  /** Settled when each thread has said that it is ready, its first message, or has failed. */
  readonly #loaded = Promise.all(
    this.threads.map((thread) =>
      Promise.race([once(thread, "message"), once(thread, "exit")]).catch(() => undefined),
    ),
  );

  override async destroy(): Promise<void> {
    await this.#loaded;
    await super.destroy();
  }
}
