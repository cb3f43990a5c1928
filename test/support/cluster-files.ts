/** @module Writes the folder of each host of a cluster, as `thsm join` would on that host. */
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { stringify } from "smol-toml";
import { installAgent } from "../../src/deployment/agent-files.js";
import { issueCertificates } from "../../src/deployment/cluster-certificates.js";
import { moduleConfig, writeConfigs } from "../../src/deployment/cluster-files.js";
import { ofRole, writePlan, type ClusterPlan } from "../../src/deployment/cluster-plan.js";
import { createMember } from "../../src/deployment/member-files.js";
import { serversOf, writeNatsContexts } from "../../src/deployment/nats-files.js";
import type { PartRole, PublicPart } from "../../src/deployment/public-part.js";
import { createAllMembers, type WholeClusterPlan } from "../../src/deployment/whole-cluster.js";
import type { PinProtection } from "../../src/identity/identity-file.js";
import { majorityOf } from "../../src/base/util/threshold.js";

const settings = { mode: 0o644 };

/** A cluster with one NATS server, whose agent does not create the streams. Returns the client's secrets. */
export async function createWholeCluster(
  whole: WholeClusterPlan,
): Promise<Required<PinProtection>> {
  const { plan, parts: members, protection } = await createAllMembers(whole);
  const parts = await assembleCluster(plan, members);
  const [server] = ofRole(parts, "server");
  await mkdir(plan.natsStoreDir, { recursive: true, mode: 0o700 });
  await installAgent(join(plan.dir, plan.folderOf(server!)), {
    name: server!.name,
    host: whole.hosts[0]!,
    hosts: [...whole.hosts],
    port: plan.port,
    tls: plan.tls,
    storeDir: plan.natsStoreDir,
    storage: plan.natsBytes,
    provisioner: parts.at(-1)!.login!,
    syncAlways: plan.syncAlways ?? false,
    isNew: false,
  });
  return protection;
}

/** Writes all files but the agents'. Returns the members, and then the provisioner. */
export async function assembleCluster(
  plan: ClusterPlan,
  members: readonly PublicPart[],
  archiving: readonly string[] = [],
): Promise<PublicPart[]> {
  const own = { role: "provisioner", name: "provisioner" } as const;
  const dir = join(plan.dir, plan.folderOf(own));
  const parts = [...members, await createMember({ ...own, dir, tls: plan.tls })];
  const entries = (role: PartRole): object[] =>
    ofRole(parts, role).map(({ name, identity, login }) => ({ name, identity, login }));
  const text = stringify({
    version: 1,
    name: plan.name,
    servers: serversOf(plan, parts),
    ...(plan.tls && { tlsCa: "ca.pem" }),
    node: entries("node"),
    client: entries("client"),
    operator: entries("operator"),
    auditor: entries("auditor"),
    token: plan.tokens,
    keys: { threshold: plan.threshold, ...plan.keys },
    roster: { quorum: majorityOf(entries("node").length), archiving },
  });
  await writeConfigs(plan, parts, {
    "node.toml": { destroyDelayDays: plan.destroyDelayDays ?? 0 },
  });
  await writePlan({ ...plan, operator: ofRole(parts, "operator")[0]!.name }, parts);
  await writeNatsContexts(plan, parts, parts);
  for (const part of parts) {
    const at = join(plan.dir, plan.folderOf(part));
    await writeFile(join(at, "cluster.toml"), text, settings);
    if (plan.tls) await certify(plan.dir, at, part, ofRole(parts, "server").length > 1);
    const tokens = plan.tokens.filter(({ clients }) => clients.includes(part.name));
    if (tokens.length === 0) continue;
    const conf = moduleConfig(plan.socket, ...tokens.map(({ name }) => name));
    await writeFile(join(at, "pkcs11.conf"), conf, settings);
  }
  return parts;
}

/** Writes a host's certificates into its folder `at`, from the CAs in `dir`. */
export async function certify(
  dir: string,
  at: string,
  part: PublicPart,
  hasRoutes: boolean,
): Promise<void> {
  for (const { file, caFile, cert, ca } of await issueCertificates(dir, part, hasRoutes)) {
    await writeFile(join(at, file), cert, settings);
    await writeFile(join(at, caFile), ca, settings);
  }
}
