/** @module Where this node's shares and THSM_KEY disagree: shares that it cannot use, and shares without a record. */
import { maxListedKeys, type ShareCause, type ShareGaps } from "../../streams/wire/beats.js";
import type { ShareIndex, SigningKeys } from "../vault/index.js";
import type { Custody } from "./custody.js";
import type { Inventory } from "./inventory.js";
import type { KeyDirectory, KeyEntry } from "./key-directory.js";
import type { RateLimits } from "../signing/rate-limits.js";
import type { ShareWatch } from "./share-watch.js";

export interface ShareGapParts {
  readonly directory: Pick<KeyDirectory, "held" | "table" | "recentlyRequested">;
  readonly shares: Pick<ShareWatch, "damaged">;
  readonly store: Pick<ShareIndex, "has">;
  readonly custody: Pick<Custody, "disputed"> & { readonly inventory: Pick<Inventory, "locks"> };
  readonly keys: Pick<SigningKeys, "isLoaded" | "isStopped">;
  readonly rates: Pick<RateLimits, "refusalCause">;
}

/** Looks at all keys once. After that, it looks only at those that were unusable, or are changed, damaged or in use. */
export class ShareGapFinder {
  readonly #parts: ShareGapParts;
  #suspects: Set<string>;

  constructor(parts: ShareGapParts) {
    this.#parts = parts;
    this.#suspects = new Set(parts.directory.held.keys());
    parts.directory.table.onChange(({ keyId }) => this.#suspects.add(keyId));
  }

  /** The keys that this node should sign with and cannot, each with the cause. */
  get unusable(): Map<string, ShareCause> {
    const { directory, shares, custody } = this.#parts;
    const { disputed } = custody;
    // The file of a first dealing may hold the share of another key with the same id.
    const foreign = new Set(disputed.flatMap(({ key, dealing }) => (dealing === "" ? key : [])));
    const named = [...shares.damaged, ...directory.recentlyRequested].map(
      ({ life }) => life.summary.keyId,
    );
    const unusable = new Map<string, ShareCause>();
    for (const key of [...this.#suspects, ...foreign, ...named]) {
      const entry = directory.held.get(key);
      const cause = entry && this.#findCause(entry, foreign);
      if (cause !== undefined) unusable.set(key, cause);
    }
    this.#suspects = new Set(unusable.keys());
    // A kept share of another dealing does not stop the node from signing with the present one.
    for (const { key, cause } of disputed)
      if (cause === "contradicted" && (unusable.has(key) || !directory.held.has(key)))
        unusable.set(key, "inactive");
    return unusable;
  }

  get gaps(): ShareGaps {
    // Any client can make many keys reach their rate limits. Those come last, so that they displace no fault.
    const unusable = [...this.unusable]
      .toSorted(
        ([, one], [, other]) => Number(one === "rate-limited") - Number(other === "rate-limited"),
      )
      .slice(0, maxListedKeys);
    const unrecorded = this.#parts.custody.disputed.filter(({ cause }) => cause === "unrecorded");
    return {
      unusable: unusable.map(([key, cause]) => ({ key, cause })),
      unrecorded: [...new Set(unrecorded.map(({ key }) => key))].slice(0, maxListedKeys),
    };
  }

  #findCause(entry: KeyEntry, foreign: ReadonlySet<string>): ShareCause | undefined {
    const { shares, store, custody, keys, rates } = this.#parts;
    const { binding } = entry;
    if (!store.has(binding) || (binding.epoch === 0 && foreign.has(binding.key))) return "missing";
    if (entry.unsupported !== undefined) return "unsupported";
    if (keys.isStopped(entry)) return "stopped";
    if (shares.damaged.has(entry)) return keys.isLoaded(entry) ? "in-memory" : "damaged";
    if (custody.inventory.locks(binding.key)) return "unconfirmed";
    return rates.refusalCause(binding.key);
  }
}
