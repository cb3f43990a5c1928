/** @module Chooses the nodes for each attempt at a joint generation. All of them must accept, so a retry leaves out the suspects. */
import { Disputes } from "../changes/disputes.js";

interface Presence {
  readonly isGone: (node: string) => boolean;
  readonly isOutOfService: (node: string) => boolean;
  /** Resolves when `isEnough` holds, or when the absent nodes have had their time. */
  readonly wait: (isEnough: () => boolean) => Promise<void>;
}

export interface Choice {
  readonly outcome: "try" | "failed before" | "too few";
  readonly nodes: string[];
}

/** One per call. */
export class NodeChooser {
  readonly disputes: Disputes;
  readonly #all: readonly string[];
  readonly #minimum: number;
  readonly #fewest: number;
  readonly #presence: Presence;
  readonly #tried = new Set<string>();
  #attempts = 0;
  #hasPardoned = false;

  /** `fewest` nodes are enough once the wait for `minimum` has ended. */
  constructor(
    all: readonly string[],
    {
      minimum,
      fewest = minimum,
    }: { readonly minimum: number; readonly fewest?: number | undefined },
    presence: Presence,
  ) {
    this.disputes = new Disputes(fewest);
    this.#all = all;
    this.#minimum = minimum;
    this.#fewest = fewest;
    this.#presence = presence;
  }

  noteAttempt(nodes: readonly string[]): void {
    this.#tried.add(nodes.join());
    this.#attempts += 1;
  }

  async choose(): Promise<Choice> {
    const mayUseFewer = this.#fewest < this.#minimum;
    if (mayUseFewer || this.#all.length - this.disputes.suspects.length >= this.#minimum) {
      await this.#presence.wait(() => {
        if (this.#candidates().length >= this.#minimum) return true;
        // A node that returns during the wait gets another attempt.
        if (mayUseFewer) this.#excuse(this.#all.filter(this.#presence.isGone));
        return false;
      });
    }
    const nodes = this.#candidates();
    // A false complaint must not remove a working node and so make the complainant indispensable.
    const areOthersOut = this.#all.every((node) => nodes.includes(node) || this.#isOut(node));
    if (nodes.length >= (areOthersOut ? this.#fewest : this.#minimum)) {
      const isNew = !this.#tried.has(nodes.join()) && this.#attempts < this.#all.length;
      return { outcome: isNew ? "try" : "failed before", nodes };
    }
    return mayUseFewer && this.#pardon() ? await this.choose() : { outcome: "too few", nodes };
  }

  /** A suspect may only have restarted, or have been slow. Returns whether the suspects get their one further attempt. */
  #pardon(): boolean {
    const running = this.#running();
    if (this.#hasPardoned || running.length < this.#fewest) return false;
    this.#hasPardoned = true;
    const able = running.filter((node) => !this.#isOut(node));
    this.#excuse(able.length >= this.#fewest ? able : running);
    return true;
  }

  #excuse(nodes: readonly string[]): void {
    if (this.disputes.excuse(nodes)) this.#tried.clear();
  }

  #running(): string[] {
    return this.#all.filter((node) => !this.#presence.isGone(node));
  }

  #candidates(): string[] {
    return this.#running().filter((node) => !this.disputes.suspects.includes(node));
  }

  #isOut(node: string): boolean {
    return this.#presence.isOutOfService(node) || this.disputes.isUnable(node);
  }
}
