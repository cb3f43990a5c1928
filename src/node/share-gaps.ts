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
  const missing = directory.active
    .filter(({ keyId: key, dealing: { hash, epoch, holders } }) => {
      const isHolder = holders.includes(directory.entryOf(hash)?.party ?? 0);
      return isHolder && !store.has({ key, epoch, proposal: hash });
    })
    .map(({ keyId }) => keyId);
  const unrecorded = custody.kept.filter(({ cause }) => cause === "unrecorded");
  if (missing.length + unrecorded.length === 0) return undefined;
  return {
    missing: missing.slice(0, mostListedKeys),
    unrecorded: [...new Set(unrecorded.map(({ key }) => key))].slice(0, mostListedKeys),
  };
}
