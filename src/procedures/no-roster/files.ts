/** @module Writes one folder for each host, which its administrator copies there. */
import { join } from "node:path";
import { stringify } from "smol-toml";
import { writeCertificates } from "../../deployment/cluster-certificates.js";
import {
  moduleConfig,
  requireDistinctNames,
  settingsMode,
  writeConfigs,
} from "../../deployment/cluster-files.js";
import {
  folder,
  isRetired,
  ofRole,
  tokensOf,
  writePlan,
  type ClusterPlan,
} from "../../deployment/cluster-plan.js";
import { createMember } from "../../deployment/member-files.js";
import { renderNatsConfig } from "../../deployment/nats-config.js";
import { serversOf, writeNatsContexts } from "../../deployment/nats-files.js";
import { provisioner } from "../../deployment/nats-permissions.js";
import type { PartRole, PublicPart } from "../../deployment/public-part.js";
import { createAllMembers, type WholeClusterPlan } from "../../deployment/whole-cluster.js";
import { parseCluster } from "../../identity/cluster.js";
import type { PinProtection } from "../../identity/identity-file.js";
import { writeFile } from "../../process/files.js";
import { natsConfig } from "./server-settings.js";

const settings = { mode: settingsMode } as const;

/** Also generates all keys. Returns the only copy of the client's PIN and recovery passphrase. */
export async function createWholeCluster(
  whole: WholeClusterPlan,
): Promise<Required<PinProtection>> {
  const { plan, parts, protection } = await createAllMembers(whole);
  await assembleCluster(plan, parts);
  return protection;
}

/**
 * Writes the member list, configuration and certificate into each participant's folder. Also creates the
 * provisioner, and the CAs unless they exist.
 * @throws HsmError `ERR_INVALID_ARGUMENT`, `ERR_INVALID_CONFIG` if the parts are inconsistent
 */
export async function assembleCluster(
  plan: ClusterPlan,
  members: readonly PublicPart[],
): Promise<void> {
  const own = { role: "provisioner", name: provisioner } as const;
  const provisionerPart = await createMember({
    ...own,
    dir: join(plan.dir, plan.folderOf(own)),
    tls: plan.tls,
  });
  const parts = [...members, provisionerPart];
  requireDistinctNames(parts);
  const text = clusterText(plan, parts);
  await writeMembers(plan, parts, parts);
  await writeClusterFiles(plan, parts, text);
}

/**
 * Adds members to the cluster in `plan.dir`. In existing folders, only the files that list the members change.
 * If the parts are inconsistent, nothing changes.
 * @throws HsmError as `assembleCluster`
 */
export async function extendCluster(
  plan: ClusterPlan,
  members: readonly PublicPart[],
  added: readonly PublicPart[],
): Promise<void> {
  const parts = [...members, ...added];
  requireDistinctNames(parts);
  const text = clusterText(plan, parts);
  await writeMembers(plan, parts, added);
  await writeClusterFiles(plan, parts, text);
}

/** Writes the individual files of each of `parts`. `all` lists the whole cluster. */
async function writeMembers(
  plan: ClusterPlan,
  all: readonly PublicPart[],
  parts: readonly PublicPart[],
): Promise<void> {
  if (plan.tls) await writeCertificates(plan, parts);
  await writeConfigs(plan, parts);
  await writeNatsContexts(plan, all, parts);
}

/** Writes the files that depend on membership: cluster.toml (`text`), server.conf, pkcs11.conf and plan.toml. */
async function writeClusterFiles(
  plan: ClusterPlan,
  parts: readonly PublicPart[],
  text: string,
): Promise<void> {
  const servers = ofRole(parts, "server");
  const configs = servers.map((server) =>
    renderNatsConfig(natsConfig(plan, server, servers, parts)),
  );
  for (const part of parts) {
    const at = await folder(plan, part);
    const config = configs[servers.indexOf(part)];
    if (config === undefined) await writeFile(join(at, "cluster.toml"), text, settings);
    else await writeFile(join(at, "server.conf"), config, settings);
    const tokens = tokensOf(plan, part.name);
    if (tokens.length === 0) continue;
    await writeFile(join(at, "pkcs11.conf"), moduleConfig(plan.socket, ...tokens), settings);
  }
  await writePlan(plan, parts);
}

/** Renders cluster.toml. @throws HsmError `ERR_INVALID_CONFIG` if the result would be invalid */
function clusterText(plan: ClusterPlan, parts: readonly PublicPart[]): string {
  const entries = (role: PartRole): object[] =>
    ofRole(parts, role).map(({ name, identity, login }) => ({
      name,
      identity,
      login,
      ...(isRetired(plan, name) ? { retired: true } : {}),
    }));
  const threshold = plan.threshold === undefined ? {} : { threshold: plan.threshold };
  const text = stringify({
    version: 1,
    name: plan.name,
    servers: serversOf(plan, parts),
    ...(plan.tls ? { tlsCa: "ca.pem" } : {}),
    node: entries("node"),
    client: entries("client"),
    operator: entries("operator"),
    auditor: entries("auditor"),
    token: plan.tokens.map(({ name, clients }) => ({ name, clients })),
    ...(plan.keys === undefined ? {} : { keys: { ...threshold, ...plan.keys } }),
  });
  parseCluster(text, join(plan.dir, "cluster.toml"));
  return text;
}
