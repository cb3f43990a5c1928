/** @module Compares a node's roster and `[keys]` with this host's. Pure. */
import type { Cluster } from "../../identity/cluster.js";
import type { NodeHealthReport } from "../../streams/wire/beats.js";
import { clusterDigest } from "../../streams/wire/cluster-digest.js";
import type { StatusFinding } from "../findings.js";

const join = "thsm join with the current bundle";

/** Empty unless this host and the node differ in their roster or `[keys]`. */
export function rosterFindings(
  cluster: Cluster,
  node: string,
  report: NodeHealthReport,
): StatusFinding[] {
  const text = difference(cluster, report);
  if (text !== undefined) return [{ code: "roster-differs", node, text: `node ${node} ${text}` }];
  if (report.cluster === clusterDigest(cluster)) return [];
  const words =
    "has another section [keys] than this host, so key generation may fail: run thsm join --settings on the host that is outdated";
  return [{ code: "cluster-file-differs", node, text: `node ${node} ${words}` }];
}

function difference({ roster, rosters }: Cluster, report: NodeHealthReport): string | undefined {
  const { rosterVersion: version, rosterHash: hash } = report;
  if (roster === undefined || version === undefined) return `has no roster: run ${join} there`;
  if (hash === roster.hash) return undefined;
  if (rosters.some((one) => one.hash === hash)) {
    return `is still at roster ${version}, not ${roster.version}: if this lasts, run ${join} there`;
  }
  return version > roster.version
    ? `reports roster ${version}, but this host has roster ${roster.version}: if this lasts, run ${join} here`
    : `has a roster ${version} that contradicts this host's: see docs/repair/incidents.md, “Two rosters”`;
}
