/** @module Lists the shares that a node must have, from the messages of its key log. Those were verified when it logged them. */
import { unlessRefused } from "../base/errors.js";
import type { Cluster } from "../identity/cluster.js";
import { claimedSender, type StoredMessage } from "../streams/wire/envelope.js";
import { KeyTracker, type TrackerState } from "./key-tracker.js";

export interface ActiveShare {
  readonly key: string;
  readonly label: string;
  readonly epoch: number;
  readonly party: number;
  /** The hash of its dealing. */
  readonly proposal: string;
}

export interface ShareList {
  /** Whether the log has any key, even one of which the node has no share. */
  readonly hasKeys: boolean;
  readonly shares: readonly ActiveShare[];
}

export class ActiveShares {
  readonly #lives: KeyTracker;

  constructor(cluster: Cluster) {
    this.#lives = new KeyTracker(cluster, {
      verify: claimedSender,
      needs: (type) => type !== "ready",
      shrinksErased: true,
    });
  }

  /** @see KeyTracker.restore */
  restore(state: TrackerState): boolean {
    return this.#lives.restore(state);
  }

  /** An event that breaks the rules changes no key. */
  apply(message: StoredMessage): void {
    unlessRefused(() => this.#lives.apply(message));
  }

  of(node: string): ShareList {
    const keys = [...this.#lives.table.keys];
    const shares = keys.flatMap(({ summary, group }) => {
      const { keyId: key, label, state, dealings } = summary;
      const { parties, holders, epoch } = group.outline.dealing;
      const party = parties.indexOf(node) + 1;
      if (state !== "active" || !holders.includes(party)) return [];
      return { key, label, epoch, party, proposal: dealings[0] ?? "" };
    });
    return { hasKeys: keys.length > 0, shares };
  }
}
