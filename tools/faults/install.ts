/** @module Follows docs/install/install.md for every host. A host has a folder in `cluster/` for /etc, and one in `data/` for /var/lib. */
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { createCluster } from "../../src/admin/cluster/create.js";
import { createIdentity } from "../../src/cli/enroll.js";
import {
  agentConfigOf,
  agentFiles,
  readAgentConfig,
  writeAgentConfig,
  type AgentConfig,
} from "../../src/deployment/agent-config.js";
import { productionPaths } from "../../src/deployment/cluster-plan.js";
import { serverConfOf } from "../../src/deployment/server-conf.js";
import { readCluster } from "../../src/identity/cluster.js";
import { programOf } from "../../test/support/agents.js";
import { versionOf } from "../../test/support/nats-servers.js";
import { reservePort } from "../../test/support/ports.js";
import { succeed } from "../../test/support/run.js";
import { allHosts, auditorHost, clientHost, flooderName, nodeNames, serverNames } from "./hosts.js";
import type { Network } from "./network.js";

export const pin = "faults-1234567890";
/** Small disks, which can be filled. */
const diskSizes: Readonly<Record<string, string>> = { "nats-3": "700m", n5: "96m" };

export interface ClusterOptions {
  readonly dir: string;
  readonly network: Network;
  readonly natsServer: string;
  /** In bytes. A segment is due whenever new entries take 15 % of a stream. */
  readonly storage: number;
  /** The interval of `thsm audit archive`. */
  readonly archiveSeconds: number;
  readonly agents: Partial<AgentConfig>;
  readonly hasFlooder?: boolean;
}

export async function install(options: ClusterOptions): Promise<void> {
  const { dir, network, natsServer, storage } = options;
  const flooders = options.hasFlooder === true ? [flooderName] : [];
  const { bundle, code } = await createCluster(await createIdentities(options, flooders), {
    out: join(dir, "admin"),
    name: "faults",
    token: [{ name: "dns", clients: [clientHost, ...flooders] }],
    port: await reservePort(),
    storage,
    whenFull: "evict",
    // 2.9 does not start with this setting.
    syncAlways: !versionOf(natsServer).startsWith("2.9."),
  });
  for (const host of [...allHosts, ...flooders]) {
    const data = join(dir, "data", host);
    await mkdir(data, { recursive: true, mode: 0o700 });
    if (network.isOurs && host in diskSizes) {
      const settings = `size=${diskSizes[host]},mode=700`;
      await succeed("mount", ["-t", "tmpfs", "-o", settings, "tmpfs", data]);
    }
    const where = ["--dir", join(dir, "cluster", host), "--state", data, "--no-services"];
    const command = ["join", bundle, "--code", code, ...where];
    await succeed(process.execPath, [...programOf("thsm"), ...command]);
  }

  // The hosts share a file system, and on the loopback interface also their ports.
  for (const name of ["pkcs11d.toml", "pkcs11.conf"]) {
    const file = join(dir, "cluster", clientHost, name);
    const text = await readFile(file, "utf8");
    await writeFile(file, text.replace(productionPaths.socket, join(dir, "socket")));
  }
  const routePort = await reservePort();
  for (const server of serverNames) {
    const monitorPort = await reservePort();
    const folder = join(dir, "cluster", server);
    const config = await configureAgent(folder, { routePort, monitorPort, ...options.agents });
    const cluster = await readCluster(join(folder, agentFiles.cluster));
    const { text } = await serverConfOf(folder, config, cluster);
    await writeFile(join(folder, agentFiles.serverConf), text);
  }
}

export async function monitorPortsOf(dir: string): Promise<ReadonlyMap<string, number>> {
  const ports = new Map<string, number>();
  for (const server of serverNames) {
    const { monitorPort } = await readAgentConfig(join(dir, "cluster", server, agentFiles.config));
    if (monitorPort !== undefined) ports.set(server, monitorPort);
  }
  return ports;
}

/** Returns the public files. */
async function createIdentities(
  { dir, network }: ClusterOptions,
  flooders: readonly string[],
): Promise<string[]> {
  const pinSource = join(dir, "pin");
  await writeFile(pinSource, `${pin}\n`, { mode: 0o600 });
  const hosts = [
    ...serverNames.map(
      (name) => ({ role: "server", name, host: [network.address(name)] }) as const,
    ),
    ...nodeNames.map((name) => ({ role: "node", name }) as const),
    ...[clientHost, ...flooders].map((name) => ({ role: "client", name, pinSource }) as const),
    { role: "auditor", name: auditorHost } as const,
  ];
  const created = await Promise.all(
    hosts.map((one) => createIdentity({ ...one, out: join(dir, "cluster", one.name) })),
  );
  return created.map(({ publicPart }) => publicPart);
}

export async function configureAgent(
  folder: string,
  changes: Partial<AgentConfig>,
): Promise<AgentConfig> {
  const file = join(folder, agentFiles.config);
  const config = agentConfigOf(await readAgentConfig(file), changes);
  await writeAgentConfig(file, config);
  return config;
}
