/** @module What `thsm status` reports on members: the nodes' own faults, their cluster.toml, and the asking client. Pure. */
import type { KeyRecord } from "../../keys/key-record.js";
import { ownFaults, refusesExpiry, type MarginView } from "../../client/keys/margins.js";
import { unchecked, type StatusFinding } from "../findings.js";
import type { NodeStatus } from "./types.js";
import { rosterFindings } from "./rosters.js";

type View = Omit<MarginView, "isWorking">;

/** `requestMs`: how far ahead a signing request expires. */
export function findingsOfMembers(
  nodes: readonly NodeStatus[],
  { cluster, reports }: View,
  requestMs: number,
): StatusFinding[] {
  const findings = cluster.parties.flatMap(({ name }) => {
    const report = reports.get(name);
    return report === undefined ? [] : rosterFindings(cluster, name, report);
  });
  for (const { node, alive, lacks, clockMs } of nodes) {
    const report = reports.get(node);
    // A node on a full disk sends only heartbeats, and has its own warning.
    if (report === undefined && alive && lacks !== "room") {
      const why = "it sends no readable report. Run thsm doctor on its host";
      findings.push({ ...unchecked(`node ${node}`, why), node });
      continue;
    }
    for (const { code, text } of ownFaults(report))
      findings.push({ code, node, text: `node ${node}: ${text}` });
    const text = `node ${node} refuses requests that expire ${requestMs} ms ahead: raise maxRequestLifetimeMs in its node.toml above the clients' timeoutMs`;
    // A large offset of the clock has its own warning.
    if (refusesExpiry(report, clockMs, requestMs) && Math.abs(clockMs ?? 0) <= requestMs / 2)
      findings.push({ code: "request-lifetime", node, text });
  }
  return findings;
}

/** A client that may use no token, or that has lost the token of its keys and has no other key, cannot sign. */
export function exclusionOf(
  records: readonly KeyRecord[],
  { cluster, client }: View,
): StatusFinding | undefined {
  if (client === undefined) return undefined;
  const code = "client-without-token";
  if (cluster.find("client", client)?.retired === true) {
    const text = `client ${client} is retired in cluster.toml and cannot sign: add this host as a new client with thsm cluster change`;
    return { code, text };
  }
  const active = records.filter(({ state }) => state === "active");
  const remedy = "add it with thsm cluster change --token";
  if (cluster.tokensOf(client).length === 0) {
    return { code, text: `client ${client} belongs to no token in cluster.toml: ${remedy}` };
  }
  if (active.some(({ proposal }) => cluster.mayUse(client, proposal.token))) return undefined;
  const own = active.find(({ proposal }) => proposal.client === client)?.proposal.token;
  if (own === undefined) return undefined;
  return {
    code,
    text: `client ${client} no longer belongs to token ${own}, which has its keys: ${remedy}`,
  };
}
