/** @module Counts and groups the keys as they change, so that a scrape of the metrics need not read every key. */
import { setImmediate } from "node:timers/promises";
import { holderNames } from "../keys/dealing.js";
import { hasNewSize } from "../keys/group-key.js";
import type { KeySummary } from "../keys/key-summary.js";
import type { KeyRecords } from "./keys/key-records.js";
import type { SigningFigures } from "./metrics-types.js";
import { marginsOf, type KeyMargin, type MarginView } from "./status/margins.js";

const keysPerTurn = 100;
const maxWeakestKeys = 100;

type Counted = "spareNodes" | "weakestKeys" | "keysOnRetiredNodes" | "destroyedKeys" | "epochs";

export class KeyCensus {
  /** The ids of the active keys, by everything in their records on which the number of spare nodes depends. */
  readonly #groups = new Map<string, Set<string>>();
  readonly #epochs = new Map<number, Set<string>>();
  readonly #destroyed = new Set<string>();
  readonly #unread = new Set<string>();
  readonly #keys: Pick<KeyRecords, "record">;

  constructor(keys: Pick<KeyRecords, "record" | "summaries" | "onChange">) {
    this.#keys = keys;
    const note = ({ keyId, state, owner }: KeySummary): void => {
      for (const sets of [this.#groups, this.#epochs]) remove(sets, keyId);
      if (state === "active") this.#unread.add(keyId);
      if (state === "destroyed" && owner === undefined) this.#destroyed.add(keyId);
      else this.#destroyed.delete(keyId);
    };
    for (const summary of keys.summaries()) note(summary);
    keys.onChange(note);
  }

  /** Reads the keys that have changed. Call it before `figures`. */
  async update(): Promise<void> {
    let count = 0;
    for (const keyId of this.#unread) {
      this.#unread.delete(keyId);
      const record = this.#keys.record(keyId);
      if (record?.state !== "active") continue;
      const { proposal, dealing } = record;
      const use = [proposal.token, proposal.clients, proposal.algorithm, hasNewSize(proposal)];
      add(this.#groups, JSON.stringify([use, holderNames(dealing), dealing.threshold]), keyId);
      add(this.#epochs, dealing.epoch, keyId);
      if (++count % keysPerTurn === 0) await setImmediate();
    }
  }

  figures(view: MarginView): Pick<SigningFigures, Counted> {
    const marginsFor = (keyIds: readonly string[]): KeyMargin[] => {
      const records = keyIds.flatMap((keyId) => this.#keys.record(keyId) ?? []);
      return marginsOf(records, view);
    };
    // Keys of one group have the same margin, unless a node's report names them.
    const reports = [...view.reports.values()];
    const sample = new Set(reports.flatMap((one) => [...one.missing, ...one.unrecorded]));
    let keysOnRetiredNodes = 0;
    for (const group of this.#groups.values()) {
      const size = sample.size + maxWeakestKeys;
      for (const keyId of group) if (sample.add(keyId).size === size) break;
      const [first = ""] = group;
      const isRetired = marginsFor([first])[0]?.lacking.some(({ cause }) => cause === "retired");
      if (isRetired === true) keysOnRetiredNodes += group.size;
    }
    const margins = marginsFor([...sample]).toSorted((a, b) => a.spare - b.spare);
    return {
      spareNodes: margins[0]?.spare,
      weakestKeys: margins.slice(0, maxWeakestKeys),
      keysOnRetiredNodes,
      destroyedKeys: this.#destroyed.size,
      epochs: new Map([...this.#epochs].map(([epoch, { size }]) => [epoch, size])),
    };
  }
}

function add<Name>(sets: Map<Name, Set<string>>, name: Name, keyId: string): void {
  sets.set(name, (sets.get(name) ?? new Set<string>()).add(keyId));
}

function remove(sets: Map<unknown, Set<string>>, keyId: string): void {
  for (const [name, set] of sets) if (set.delete(keyId) && set.size === 0) sets.delete(name);
}
