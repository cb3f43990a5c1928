/** @module Where this node's shares and THSM_KEY disagree, as after the loss of the NATS store. */
import { mostListedKeys, type ShareGaps } from "../streams/beats.js";
import type { Custody } from "./custody.js";
import type { KeyDirectory } from "./key-directory.js";
import type { KeyStore } from "./key-store.js";

export interface ShareGapParts {
  readonly directory: Pick<KeyDirectory, "active" | "entryOf">;
  readonly store: Pick<KeyStore, "has">;
  readonly custody: Pick<Custody, "kept">;
}

/** Undefined if they agree. */
export function shareGapsOf({ directory, store, custody }: ShareGapParts): ShareGaps | undefined {
  const unrecorded = custody.kept.filter(({ cause }) => cause === "unrecorded");
  // The file of a first dealing may hold the share of another key with the same id.
  const foreign = new Set(unrecorded.filter(({ dealing }) => dealing === "").map(({ key }) => key));
  const missing = directory.active
    .filter(({ keyId: key, dealing: { hash, epoch, holders } }) => {
      const isHolder = holders.includes(directory.entryOf(hash)?.party ?? 0);
      return (
        isHolder &&
        (!store.has({ key, epoch, proposal: hash }) || (epoch === 0 && foreign.has(key)))
      );
    })
    .map(({ keyId }) => keyId);
  if (missing.length + unrecorded.length === 0) return undefined;
  return {
    missing: missing.slice(0, mostListedKeys),
    unrecorded: [...new Set(unrecorded.map(({ key }) => key))].slice(0, mostListedKeys),
  };
}
