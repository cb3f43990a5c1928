/** @module Where this node's shares and THSM_KEY disagree: shares that it cannot use, and shares without a record. */
import { maxListedKeys, type ShareCause, type ShareGaps } from "../../streams/beats.js";
import type { Custody } from "./custody.js";
import type { Inventory } from "./inventory.js";
import type { KeyEntry } from "./key-directory.js";
import type { KeyStore } from "./key-store.js";
import type { RateLimits } from "../signing/rate-limits.js";
import type { ShareWatch } from "./share-watch.js";
import type { SigningKeys } from "../signing/signing-keys.js";

export interface ShareGapParts {
  readonly shares: Pick<ShareWatch, "held" | "isDamaged">;
  readonly store: Pick<KeyStore, "has">;
  readonly custody: Pick<Custody, "kept"> & { readonly inventory: Pick<Inventory, "locks"> };
  readonly keys: Pick<SigningKeys, "isLoaded" | "isStopped">;
  readonly rates: Pick<RateLimits, "refusalCause">;
}

/** The keys that this node should sign with and cannot, each with the cause. */
export function unusableShares(parts: ShareGapParts): Map<string, ShareCause> {
  const { shares, store, custody, keys, rates } = parts;
  const { kept } = custody;
  // The file of a first dealing may hold the share of another key with the same id.
  const foreign = new Set(
    kept.filter((one) => one.cause === "unrecorded" && one.dealing === "").map(({ key }) => key),
  );
  const causeOf = (entry: KeyEntry): ShareCause | undefined => {
    const { binding } = entry;
    if (!store.has(binding) || (binding.epoch === 0 && foreign.has(binding.key))) return "missing";
    // A share that is damaged as well is lost, which matters more.
    if (entry.isVariableTime) return shares.isDamaged(entry) ? "damaged" : "variable-time";
    if (entry.unsupported !== undefined) return "unsupported";
    if (keys.isStopped(entry)) return "stopped";
    if (shares.isDamaged(entry)) return keys.isLoaded(entry) ? "in-memory" : "damaged";
    if (custody.inventory.locks(binding.key)) return "unconfirmed";
    return rates.refusalCause(binding.key);
  };
  const unusable = new Map<string, ShareCause>();
  for (const entry of shares.held) {
    const cause = causeOf(entry);
    if (cause !== undefined) unusable.set(entry.binding.key, cause);
  }
  // A kept share of another dealing does not stop the node from signing with the present one.
  const signing = new Set(
    shares.held.map(({ binding }) => binding.key).filter((key) => !unusable.has(key)),
  );
  for (const { key, cause } of kept)
    if (cause === "contradicted" && !signing.has(key)) unusable.set(key, "inactive");
  return unusable;
}

export function shareGapsOf(parts: ShareGapParts): ShareGaps {
  // Any client can make many keys reach their rate limits. Those come last, so that they displace no fault.
  const unusable = [...unusableShares(parts)]
    .toSorted(
      ([, one], [, other]) => Number(one === "rate-limited") - Number(other === "rate-limited"),
    )
    .slice(0, maxListedKeys);
  const unrecorded = parts.custody.kept.filter(({ cause }) => cause === "unrecorded");
  return {
    missing: unusable.map(([key]) => key),
    causes: unusable.map(([, cause]) => cause),
    unrecorded: [...new Set(unrecorded.map(({ key }) => key))].slice(0, maxListedKeys),
  };
}
