/** @module When fewer holders than the threshold may reshare a key. Fewer shares determine an ECDSA key than it needs to sign. */
import type { Cluster } from "../identity/cluster.js";
import type { Proposal } from "../streams/key-event.js";
import { majorityOf } from "../util/threshold.js";
import { toleratedCompromises } from "./group-key.js";
import type { KeyRecord } from "./key-record.js";
import { usesResharing } from "./resharing.js";

/**
 * The fewest of a key's `holders` that can reshare it once the roster has retired the others. They must determine the
 * key, and be a majority, so that two groups cannot each declare the other lost.
 */
export function fewestSurvivors(
  key: Pick<Proposal, "algorithm" | "scheme" | "threshold">,
  holders: number,
): number {
  return Math.min(key.threshold, Math.max(toleratedCompromises(key) + 1, majorityOf(holders)));
}

/** From how many shares the key can still be recovered without a backup. */
export function sharesToRecover(
  cluster: Pick<Cluster, "keys" | "roster">,
  record: KeyRecord,
): number {
  const { proposal, threshold, everHolders } = record.dealing;
  const isPossible = cluster.roster !== undefined && usesResharing(cluster, record);
  return isPossible ? fewestSurvivors(proposal, everHolders.length) : threshold;
}
