/**
 * @module A Piscina pool that can be destroyed at any time. Node.js aborts the process if a thread is
 * terminated while it loads its modules, as happens when a program is stopped right after it starts.
 */
import { once } from "node:events";
import { Piscina } from "piscina";

export class ThreadPool<Task, Result> extends Piscina<Task, Result> {
  /** Settles when every thread has sent its first message (ready) or has failed. */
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
