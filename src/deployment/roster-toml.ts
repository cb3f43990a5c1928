/** @module Writes cluster.toml. */
import { join } from "node:path";
import { stringify } from "smol-toml";
import { parseCluster, type ClusterFile, type Role } from "../identity/cluster.js";
import type { Roster } from "../identity/roster.js";
import { storeRosters } from "../identity/roster-files.js";
import { writeFileDurably } from "../identity/secret-file.js";
import { omitUndefined } from "../base/util/defined-fields.js";

/** The settings that no roster covers. */
export interface LocalSettings {
  readonly name: string;
  readonly servers: readonly string[];
  readonly tlsCa?: string | undefined;
  readonly keys?: object | undefined;
}

export function clusterFileOf(
  { name, servers, tlsCa, keys }: LocalSettings,
  rosters: readonly Roster[],
): ClusterFile {
  const [first] = rosters;
  if (first === undefined) throw new TypeError("the cluster has no roster");
  const entries = (role: Role): object[] =>
    first.members.flatMap(({ role: own, identity, retired, ...entry }) =>
      own === role ? { ...entry, identity: identity.text, ...(retired && { retired }) } : [],
    );
  return {
    version: 1,
    name,
    servers: [...servers],
    ...omitUndefined({ tlsCa }),
    node: entries("node"),
    client: entries("client"),
    operator: entries("operator"),
    auditor: entries("auditor"),
    token: [...first.tokens],
    ...(keys && { keys }),
    roster: {
      quorum: first.quorum,
      archiving: first.archiving,
      ...(first.dealers && { dealers: first.dealers }),
      ...(first.backupCopies && { backupCopies: true }),
      ...(first.largeRequests && { largeRequests: true }),
      ...first.custodians,
      change: rosters.flatMap(({ step }) => step ?? []),
    },
  };
}

/** Also stores the rosters beside the file, so that an older copy of it cannot take the member back. */
export async function writeClusterToml(
  dir: string,
  settings: LocalSettings,
  rosters: readonly Roster[],
): Promise<void> {
  const path = join(dir, "cluster.toml");
  const text = `# The members and tokens below are roster 1. Do not edit them: use thsm cluster change.\n${stringify(clusterFileOf(settings, rosters))}`;
  const cluster = parseCluster(text, path);
  await writeFileDurably(path, text, 0o644);
  storeRosters(cluster, path);
}
