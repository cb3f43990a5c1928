/** @module Counts and groups the keys as they change, so that a scrape of the metrics need not read every key. */
import { setImmediate } from "node:timers/promises";
import { holderNames } from "../keys/dealing.js";
import { hasNewSize } from "../keys/group-key.js";
import type { KeySummary } from "../keys/key-summary.js";
import type { KeyRecords } from "./keys/key-records.js";

const keysPerTurn = 100;

export class KeyCensus {
  /** The ids of the active keys, by everything in their records on which the number of spare nodes depends. */
  readonly groups: Map<string, Set<string>> = new Map();
  /** The ids of the active keys, by epoch. */
  readonly epochs: Map<number, Set<string>> = new Map();
  /** Without session keys. */
  readonly destroyed: Set<string> = new Set();
  readonly #keys: Pick<KeyRecords, "record">;
  readonly #unread = new Set<string>();

  constructor(keys: Pick<KeyRecords, "record" | "summaries" | "onChange">) {
    this.#keys = keys;
    for (const summary of keys.summaries()) this.#note(summary);
    keys.onChange((summary) => {
      for (const sets of [this.groups, this.epochs]) remove(sets, summary.keyId);
      this.#note(summary);
    });
  }

  /** Reads the keys that have changed. Call it before you read `groups` and `epochs`. */
  async update(): Promise<void> {
    let count = 0;
    for (const keyId of this.#unread) {
      this.#unread.delete(keyId);
      const record = this.#keys.record(keyId);
      if (record?.state !== "active") continue;
      const { proposal, dealing } = record;
      const use = [proposal.token, proposal.clients, proposal.algorithm, hasNewSize(proposal)];
      add(this.groups, JSON.stringify([use, holderNames(dealing), dealing.threshold]), keyId);
      add(this.epochs, dealing.epoch, keyId);
      if (++count % keysPerTurn === 0) await setImmediate();
    }
  }

  #note({ keyId, state, owner }: KeySummary): void {
    if (state === "active") this.#unread.add(keyId);
    if (state === "destroyed" && owner === undefined) this.destroyed.add(keyId);
    else this.destroyed.delete(keyId);
  }
}

function add<Name>(sets: Map<Name, Set<string>>, name: Name, keyId: string): void {
  sets.set(name, (sets.get(name) ?? new Set<string>()).add(keyId));
}

function remove(sets: Map<unknown, Set<string>>, keyId: string): void {
  for (const [name, set] of sets) if (set.delete(keyId) && set.size === 0) sets.delete(name);
}
