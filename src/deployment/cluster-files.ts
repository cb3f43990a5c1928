/**
 * @module Writes the member list and each participant's configuration, from the participants' public parts.
 * Paths in a file are relative to it, unless they name a location on the participant's machine.
 */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { stringify } from "smol-toml";
import { HsmError } from "../errors.js";
import { parseCluster } from "../identity/cluster.js";
import { caFolder, writeCertificates } from "./cluster-certificates.js";
import {
  folder,
  isRetired,
  ofRole,
  tokensOf,
  writePlan,
  type ClusterPlan,
} from "./cluster-plan.js";
import { createMember } from "./member-files.js";
import { renderNatsConfig } from "./nats-config.js";
import { natsConfig, serversOf, writeNatsContexts } from "./nats-files.js";
import { provisioner } from "./nats-permissions.js";
import { type PartRole, type PublicPart } from "./public-part.js";
import { writeFileDurably } from "../identity/secret-file.js";

/** These files decide whom a program trusts, so only the owner may write them, regardless of the umask. */
const settings = { mode: 0o644 } as const;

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

/** Names must be unique, because each is used as a folder, a NATS inbox and a certificate subject. */
export function requireDistinctNames(parts: readonly PublicPart[]): void {
  const seen = new Set([caFolder]);
  for (const { name } of parts) {
    if (seen.has(name)) {
      throw new HsmError(
        "ERR_INVALID_ARGUMENT",
        `the name ${name} is already in use: choose another one`,
      );
    }
    seen.add(name);
  }
  if (ofRole(parts, "server").length === 0) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      "the cluster has no NATS server: create one with thsm identity create --role server, and specify its NAME.public.toml",
    );
  }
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

export async function writeConfigs(plan: ClusterPlan, parts: readonly PublicPart[]): Promise<void> {
  const { pinSource, pinAttemptsFile, threshold } = plan;
  const login = {
    version: 1,
    cluster: "cluster.toml",
    loginFile: "login.nk",
    ...(plan.tls ? { tlsCert: "cert.pem", tlsKey: "key.pem" } : {}),
  };
  const member = { ...login, identityFile: "identity.json" };
  const metricsSetting = plan.metrics === undefined ? {} : { metrics: plan.metrics };
  const { destroyDelayDays = 0 } = plan;
  const delay = destroyDelayDays === 0 ? {} : { destroyDelayDays };
  const daemon = { version: 1, client: "client.toml", socket: plan.socket, ...metricsSetting };
  const optional = { threshold, pinSource, pinAttemptsFile };
  const client = {
    ...member,
    ...Object.fromEntries(Object.entries(optional).filter(([, value]) => value !== undefined)),
  };
  const configs: Record<PartRole, (name: string) => Readonly<Record<string, object>>> = {
    node: (name) => ({
      "node.toml": { ...member, name, dataDir: plan.dataDir, ...delay, ...metricsSetting },
    }),
    client: (name) => ({ "pkcs11d.toml": daemon, "client.toml": { ...client, name } }),
    operator: (name) => ({ "operator.toml": { ...member, name } }),
    auditor: (name) => ({ "auditor.toml": { ...login, name } }),
    provisioner: () => ({ "provisioner.toml": login }),
    server: () => ({}),
  };
  for (const part of parts) {
    for (const [file, config] of Object.entries(configs[part.role](part.name))) {
      await writeFileDurably(
        join(await folder(plan, part), file),
        stringify(config),
        settings.mode,
      );
    }
  }
}

/** pkcs11.conf: where the PKCS#11 module finds the daemon. */
export function moduleConfig(socket: string, ...tokens: readonly string[]): string {
  const lines = tokens.map((token) => `token = ${token}\n`);
  return `# Threshold HSM's PKCS#11 module\nsocket = ${socket}\n${lines.join("")}`;
}
