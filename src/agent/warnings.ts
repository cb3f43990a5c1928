/** @module The agent's current warnings, by task. A task that fails does not stop the others. */
import { reasonOf } from "../base/errors.js";
import type { Logger } from "../base/log.js";

/** A reason can contain a number that changes with every attempt. */
const logEveryMs = 30_000;

export class Warnings {
  readonly #log: Logger;
  readonly #texts = new Map<string, string>();
  readonly #logged = new Map<string, { reason: string; atMs: number }>();
  readonly #failingSince = new Map<string, number>();

  constructor(log: Logger) {
    this.#log = log;
  }

  /** Within the limits of a heartbeat of release 0.6.0. */
  get all(): string[] {
    return [...this.#texts.values()].slice(0, 16).map((text) => text.slice(0, 1000));
  }

  set(task: string, reason: string | undefined): void {
    if (reason === undefined) return void this.#texts.delete(task);
    // During a growth nobody can log in to ask, so the log must have the current reason.
    const last = this.#texts.has(task) ? this.#logged.get(task) : undefined;
    const atMs = performance.now();
    if (last === undefined || (last.reason !== reason && atMs - last.atMs >= logEveryMs)) {
      this.#log.warn({ event: "agent-warning", task, reason }, "the NATS server needs attention");
      this.#logged.set(task, { reason, atMs });
    }
    this.#texts.set(task, reason);
  }

  /** Runs `work`, and warns once it has failed for `graceMs`. `task` completes "cannot …". Returns whether it has succeeded. */
  async attempt(
    task: string,
    work: () => Promise<unknown> | void,
    graceMs: number = 0,
  ): Promise<boolean> {
    try {
      await work();
      this.#failingSince.delete(task);
      this.set(task, undefined);
      return true;
    } catch (error) {
      const since = this.#failingSince.getOrInsert(task, performance.now());
      if (performance.now() - since >= graceMs)
        this.set(task, `cannot ${task}: ${reasonOf(error)}`);
      return false;
    }
  }
}
