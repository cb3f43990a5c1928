/** @module What `thsm status` reports on key generation while nodes are down or disrupt it. */
import type { BackupWish } from "../../client/api.js";
import {
  defaultMinimum,
  mayUseQuorum,
  sharingOfNew,
  type SharingSettings,
} from "../../client/keygen/minimum.js";
import { lossWarning, riskPage } from "../../client/keys/key-loss.js";
import type { MarginView } from "../../client/keys/margins.js";
import type { Cluster } from "../../identity/cluster.js";
import { hasWeakBackup, presentBackup } from "../../keys/backups.js";
import { neverHolders } from "../../keys/dealing.js";
import type { KeyRecord } from "../../keys/key-record.js";
import type { KeySummary } from "../../keys/key-summary.js";
import { needsGuard } from "../../keys/guard-record.js";
import { latecomerOf } from "../../keys/replacement.js";
import { schemeOf } from "../../scheme/schemes.js";
import { dayMs } from "../../util/durations.js";
import { findingsByKeys, type StatusFinding } from "../findings.js";
import type { KeyOverview } from "./key-overview.js";

const page = "docs/keys/keys.md, “Generate a key while nodes are down”";

/** How the asking client generates keys. */
export interface Generator extends SharingSettings {
  readonly backup: BackupWish | undefined;
}

/** Keys that got fewer shares than a generation usually demands. */
export function findingsOfFewShares(
  records: readonly KeyRecord[],
  cluster: Cluster,
): StatusFinding[] {
  return findingsByKeys("key-lacks-shares", records.filter(isLasting), (record) => {
    const { dealing } = record;
    const { everHolders, parties, threshold } = dealing;
    const isWeak = hasWeakBackup(record);
    if (everHolders.length >= defaultMinimum(parties.length, threshold)) {
      return isWeak
        ? `: the backup has no spare envelope, so one compromised node may have spoiled it. Run thsm key redeal KEY, with --custodians and --backup for a new backup (${page})`
        : undefined;
    }
    const flags = isWeak ? ", with --custodians and --backup for a new backup" : "";
    const risk = isWeak ? ", and one compromised holder can destroy it" : "";
    const redeal = `run thsm key redeal KEY${flags}`;
    const remedy =
      isWeak || latecomerOf(cluster, record) === undefined
        ? `When all nodes are up, ${redeal}`
        : `A daemon adds the share once all nodes are up, and every daemon of the token is unlocked. If this warning stays, ${redeal}`;
    return `: ${neverHolders(dealing).join(", ")} got no share, so the key tolerates fewer failures${risk}. ${remedy}. Until then, publish no DS record for it (${page})`;
  });
}

/**
 * Keys that can sign, but whose successors cannot be generated. The asking member knows no other client's settings, so it
 * assumes that a successor gets a backup if the token's newest key has one.
 */
export function findingsOfRollovers(
  { records, summaries }: Pick<KeyOverview, "records" | "summaries">,
  {
    cluster,
    client,
    isWorking,
    acceptKeyLoss,
  }: Pick<MarginView, "cluster" | "client" | "isWorking" | "acceptKeyLoss">,
  own: Generator | undefined,
): StatusFinding[] {
  const { parties, keys } = cluster;
  const working = parties.filter(({ name }) => isWorking(name)).length;
  // People roll a guarded key, and can wait for the nodes.
  const lasting = records.filter((one) => isLasting(one) && !needsGuard(one));
  const newest = new Map(lasting.map((one) => [one.proposal.token, one]));
  const failing = repeatedFailures(summaries);
  const generatorOf = (token: string): Generator => {
    if (own !== undefined && client !== undefined && cluster.mayUse(client, token)) return own;
    const record = newest.get(token);
    const backup = record && presentBackup(record);
    return { backup: backup && { ...backup, directory: "" } };
  };
  return findingsByKeys("rollover-blocked", lasting, ({ proposal, dealing }) => {
    const generator = generatorOf(proposal.token);
    const { threshold, minimum } = sharingOfNew(cluster, generator, schemeOf(proposal));
    const needed = mayUseQuorum(keys, threshold, generator) ? threshold : minimum;
    if (working < dealing.threshold) return undefined;
    const risk = lossWarning(proposal, threshold, minimum, acceptKeyLoss);
    if (cluster.isProduction && !generator.backup && risk)
      return `: a rollover will stop the zone, because clients refuse a new key that one lost disk would destroy (${riskPage})`;
    if (working >= needed) return failing.get(proposal.token);
    return `: a rollover will stop the zone, because a new key needs ${needed} nodes, and ${working} work. Start the others, or see ${page}`;
  });
}

/** A warning for each token whose last two generations have failed today, as when a running node disrupts them. */
function repeatedFailures(summaries: readonly KeySummary[]): Map<string, string> {
  const counts = new Map<string, number>();
  for (const { state, token, dealtAt } of summaries) {
    if (state === "proposed") continue;
    const isFailure = state === "abandoned" && Date.parse(dealtAt) >= Date.now() - dayMs;
    counts.set(token, isFailure ? (counts.get(token) ?? 0) + 1 : 0);
  }
  const text = `: a rollover will stop the zone, because the token's last attempts to generate a key have failed. The client's log has the reason (${page})`;
  return new Map([...counts].flatMap(([token, count]) => (count < 2 ? [] : [[token, text]])));
}

function isLasting({ state, owner }: KeyRecord): boolean {
  return state === "active" && owner === undefined;
}
