/** @module What `thsm status` reports on key generation while nodes are down. Pure. */
import type { BackupWish } from "../../client/api.js";
import {
  defaultMinimum,
  replacesSpareShare,
  sharingOfNew,
  type SharingSettings,
} from "../../client/keygen/minimum.js";
import type { MarginView } from "../../client/keys/margins.js";
import { presentBackup } from "../../keys/backups.js";
import { neverHolders } from "../../keys/dealing.js";
import type { KeyRecord } from "../../keys/key-record.js";
import { needsGuard } from "../../keys/guard-record.js";
import { schemeOf } from "../../scheme/schemes.js";
import { findingsByKeys, type StatusFinding } from "../findings.js";

const page = "docs/keys/keys.md, “Generate a key while nodes are down”";

/** How the asking client generates keys. */
export interface Generator extends SharingSettings {
  readonly backup: BackupWish | undefined;
}

/** Keys that got fewer shares than a generation usually demands. */
export function findingsOfFewShares(records: readonly KeyRecord[]): StatusFinding[] {
  return findingsByKeys("key-lacks-shares", records.filter(isLasting), ({ dealing, proposal }) => {
    const { everHolders, parties, threshold } = dealing;
    if (everHolders.length >= defaultMinimum(parties.length, threshold)) return undefined;
    // The first backup of an Ed25519 key has no spare envelope.
    const flags = proposal.algorithm === "ed25519" ? ", with --custodians for a new backup" : "";
    return `: ${neverHolders(dealing).join(", ")} got no share, so the key tolerates fewer failures. When all nodes are up, run thsm key redeal KEY${flags}. Until then, publish no DS record for it (${page})`;
  });
}

/**
 * Keys that can sign, but whose successors cannot be generated. The asking member knows no other client's settings, so it
 * assumes that a successor gets a backup if the token's newest key has one.
 */
export function findingsOfRollovers(
  records: readonly KeyRecord[],
  { cluster, client, isWorking }: Pick<MarginView, "cluster" | "client" | "isWorking">,
  own: Generator | undefined,
): StatusFinding[] {
  const { parties, keys } = cluster;
  const working = parties.filter(({ name }) => isWorking(name)).length;
  // People roll a guarded key, and can wait for the nodes.
  const lasting = records.filter((one) => isLasting(one) && !needsGuard(one));
  const newest = new Map(lasting.map((one) => [one.proposal.token, one]));
  const generatorOf = (token: string): Generator => {
    if (own !== undefined && client !== undefined && cluster.mayUse(client, token)) return own;
    const record = newest.get(token);
    const backup = record && presentBackup(record);
    return { backup: backup && { ...backup, directory: "" } };
  };
  return findingsByKeys("rollover-blocked", lasting, ({ proposal, dealing }) => {
    const generator = generatorOf(proposal.token);
    const { threshold, minimum } = sharingOfNew(cluster, generator, schemeOf(proposal));
    const mayUseQuorum =
      generator.minimumAccepted === undefined &&
      replacesSpareShare(keys, threshold, generator.backup);
    const needed = mayUseQuorum ? threshold : minimum;
    if (working < dealing.threshold || working >= needed) return undefined;
    return `: a rollover will stop the zone, because a new key needs ${needed} nodes, and ${working} work. Start the others, or see ${page}`;
  });
}

function isLasting({ state, owner }: KeyRecord): boolean {
  return state === "active" && owner === undefined;
}
