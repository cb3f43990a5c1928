/**
 * @module Digests of the contents of cluster.toml, so that members can compare their copies without sending
 * them.
 */
import { hash } from "node:crypto";
import type { Cluster } from "../../identity/cluster.js";

/**
 * Covers the cluster's name, its members, its tokens and `[keys]`. Comments and layout do not count, and order counts only among
 * nodes. `servers` and `tlsCa` do not count either, because sites may reach NATS by different names.
 */
export function clusterDigest(cluster: Cluster): string {
  const { name, nodes, members, tokens, keys, roster } = cluster;
  const meaning: unknown[] = [
    name,
    nodes.map((node) => node.name),
    members
      .map((one) => [one.role, one.name, one.identity.text, one.login, one.retired].join(" "))
      .toSorted(),
    tokens.map((token) => [token.name, ...new Set(token.clients.toSorted())].join(" ")).toSorted(),
  ];
  if (cluster.hasKeysSection) {
    const custodians = keys.custodians.map((one) => `${one.name} ${one.key}`).toSorted();
    meaning.push(keys.threshold, keys.custodianThreshold, custodians);
    if (keys.roundTags) meaning.push("roundTags");
  }
  // Roster 1 does not count, so that members agree while a cluster migrates.
  if (roster?.change !== undefined) meaning.push(roster.hash);
  return hash("sha256", `thsm/v1 cluster\0${JSON.stringify(meaning)}`).slice(0, 32);
}

/** The nodes whose reports show that they may list other custodians than this host. A roster that has them leaves no such doubt. */
export function mayHaveOtherCustodians(
  cluster: Cluster,
  reports: ReadonlyMap<string, { readonly cluster: string }>,
): string[] {
  if (cluster.roster?.custodians !== undefined) return [];
  const own = clusterDigest(cluster);
  return cluster.partyNames.filter((name) => (reports.get(name)?.cluster ?? own) !== own);
}

/** A short name for the fact that a client, with its identity key, may use a token. */
export function hashGrant(cluster: Cluster, token: string, client: string): string {
  const identity = cluster.find("client", client)?.identity.text ?? "";
  return hash("sha256", ["thsm/v1 grant", token, client, identity].join("\0")).slice(0, 8);
}

export function hashGrants(cluster: Cluster): string[] {
  return cluster.tokens.flatMap(({ name, clients }) =>
    clients.map((client) => hashGrant(cluster, name, client)),
  );
}
