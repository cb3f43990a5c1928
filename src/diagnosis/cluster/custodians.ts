/** @module What `thsm status` reports on the cluster's custodians: the keys whose backup is for others. Pure. */
import type { Cluster } from "../../identity/cluster.js";
import { presentBackup } from "../../keys/backups.js";
import type { KeyRecord } from "../../keys/key-record.js";
import {
  otherCustodiansRemedy,
  otherCustodiansText,
  unapprovedText,
} from "../../keys/other-custodians.js";
import type { NodeHealthReport } from "../../streams/wire/beats.js";
import { mayHaveOtherCustodians } from "../../streams/wire/cluster-digest.js";
import { findingsByKeys, type StatusFinding } from "../findings.js";

/** `accepted` is the setting `acceptCustodians`. */
export function findingsOfCustodians(
  cluster: Cluster,
  records: readonly KeyRecord[],
  reports: ReadonlyMap<string, NodeHealthReport>,
  accepted: readonly string[] | undefined,
): StatusFinding[] {
  // An outdated host must not advise a backup for its own custodians.
  const remedy =
    mayHaveOtherCustodians(cluster, reports).length > 0
      ? "That is by this host's cluster.toml, which differs from that of a node: first update the host that is outdated"
      : otherCustodiansRemedy;
  const findings = findingsByKeys("backup-for-other-custodians", records, (record) => {
    const backup = record.state === "active" ? presentBackup(record) : undefined;
    const text = backup && otherCustodiansText(cluster, backup, accepted);
    return text && `: the backup is ${text}. ${remedy}`;
  });
  const unapproved = unapprovedText(cluster);
  if (unapproved === undefined) return findings;
  return [...findings, { code: "custodians-unapproved", text: `the custodians ${unapproved}` }];
}
