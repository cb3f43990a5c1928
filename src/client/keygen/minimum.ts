/** @module How many nodes must take a share of a new key. Pure. */
import { generationFault, type KeySettings } from "../../identity/key-settings.js";
import type { BackupWish } from "../api.js";
import { custodianSetOf } from "../changes/backup.js";

/** The default of `minimumAccepted`. One node may be down, provided that the key still tolerates the loss of another. */
export function defaultMinimum(parties: number, threshold: number): number {
  return Math.max(parties - 1, Math.min(parties, threshold + 1));
}

/**
 * Whether a key with this backup may do with k shares, once the other nodes have had their time. A name server that cannot
 * generate a key stops signing. The backup takes the place of the spare share, so it must be for the cluster's custodians.
 */
export function replacesSpareShare(
  keys: KeySettings | undefined,
  threshold: number,
  backup: BackupWish | undefined,
): boolean {
  return (
    backup !== undefined &&
    backup.custodians.length === keys?.custodians.length &&
    generationFault(keys, threshold, custodianSetOf(backup)) === undefined
  );
}
