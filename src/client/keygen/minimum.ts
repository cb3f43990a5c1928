/** @module How many nodes must take a share of a new key. Pure. */
import type { Cluster } from "../../identity/cluster.js";
import { generationFault, type KeySettings } from "../../identity/key-settings.js";
import type { Scheme } from "../../scheme/index.js";
import type { BackupWish } from "../api.js";
import { custodianSetOf } from "../changes/backup.js";

/** From client.toml. */
interface SharingSettings {
  readonly threshold?: number | undefined;
  readonly minimumAccepted?: number | undefined;
}

/** The threshold of a new key, and how many nodes must usually accept it. */
export function sharingOfNew(
  { parties: { length }, keys }: Pick<Cluster, "parties" | "keys">,
  settings: SharingSettings,
  scheme: Scheme | undefined,
  least: number = 0,
): { threshold: number; minimum: number } {
  const configured = settings.threshold ?? keys.threshold;
  const wanted = Math.max(configured, least);
  const threshold = scheme?.thresholdFor?.(wanted) ?? wanted;
  const minimum = settings.minimumAccepted ?? defaultMinimum(length, threshold);
  // If the threshold has been raised, the configured minimum may be below it.
  return { threshold, minimum: threshold === configured ? minimum : Math.max(threshold, minimum) };
}

/** The default of `minimumAccepted`. One node may be down, provided that the key still tolerates the loss of another. */
export function defaultMinimum(parties: number, threshold: number): number {
  return Math.max(parties - 1, Math.min(parties, threshold + 1));
}

export interface NewKey extends Pick<SharingSettings, "minimumAccepted"> {
  readonly backup: BackupWish | undefined;
  /** People lock, import, restore or pregenerate keys, and can wait for the nodes. */
  readonly isAttended?: boolean;
}

/**
 * Whether a key may do with k shares, once the other nodes have had their time. A name server that cannot generate a key
 * stops signing. The backup takes the place of the spare share, so it must be for the cluster's custodians.
 */
export function mayUseQuorum(
  keys: KeySettings,
  threshold: number,
  { backup, minimumAccepted, isAttended = false }: NewKey,
): boolean {
  return (
    !isAttended &&
    minimumAccepted === undefined &&
    backup !== undefined &&
    backup.custodians.length === keys.custodians.length &&
    generationFault(keys, threshold, custodianSetOf(backup)) === undefined
  );
}
