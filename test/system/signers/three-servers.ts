/** @module Gives a development cluster that has never run two more NATS servers, `nats2` and `nats3`, with their agents. */
import { copyFile, mkdir, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { parse, stringify } from "smol-toml";
import { readAgentConfig } from "../../../src/deployment/agent-config.js";
import { installAgent } from "../../../src/deployment/agent-files.js";
import { findNatsServer } from "../../../src/admin/dev/programs.js";
import { programOf } from "../../support/agents.js";
import type { TestCluster } from "../../support/dev-cluster.js";
import { reservePort } from "../../support/ports.js";

const hosts = ["127.0.0.1", "127.0.0.2", "127.0.0.3"];

export async function addNatsServers({ dir, env, processes }: TestCluster): Promise<void> {
  const first = join(dir, "nats");
  const { port, provisioner, storage } = await readAgentConfig(join(first, "agent.toml"));
  const servers = hosts.map((host) => `nats://${host}:${port}`);
  for (const name of await readdir(dir, { recursive: true })) {
    if (!name.endsWith("cluster.toml")) continue;
    const settings = parse(await readFile(join(dir, name), "utf8"));
    await writeFile(join(dir, name), stringify({ ...settings, servers }));
  }
  for (const name of await readdir(first))
    if (name !== "cluster.toml") await rm(join(first, name), { recursive: true });
  const shared = { hosts, port, routePort: await reservePort(), tls: false, provisioner, storage };
  for (const [index, host] of hosts.entries()) {
    const name = index === 0 ? "nats" : `nats${index + 1}`;
    const [at, storeDir] = [join(dir, name), join(dir, name, "store")];
    await mkdir(storeDir, { recursive: true, mode: 0o700 });
    if (at !== first) await copyFile(join(first, "cluster.toml"), join(at, "cluster.toml"));
    await installAgent(at, { ...shared, name, host, storeDir, syncAlways: false, isNew: false });
    if (at === first) continue;
    const command = findNatsServer();
    await processes.start({ name, command, args: ["-c", join(at, "server.conf")], env });
    await processes.start({
      name: `agent${index + 1}`,
      command: process.execPath,
      args: [...programOf("thsm-agent"), "--config", join(at, "agent.toml")],
      env: { ...env, THSM_NATS_SERVER: command },
    });
  }
}
