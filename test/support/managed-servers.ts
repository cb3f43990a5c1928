/** @module The NATS servers, agents and archive of a test cluster that has a roster. */
import { spawn, type ChildProcess } from "node:child_process";
import { copyFile, mkdir } from "node:fs/promises";
import { join } from "node:path";
import { findNatsServer } from "../../src/procedures/dev/programs.js";
import { installAgent } from "../../src/deployment/agent-files.js";
import { startNatsServer, type NatsServer } from "./nats-server.js";
import { reservePorts } from "./ports.js";
import { succeedThsm } from "./commands.js";
import { programOf } from "./agents.js";

export interface ManagedServers {
  readonly urls: readonly string[];
  /** Needs cluster.toml. */
  startServer(index: number, provisioner: string, storage: number): Promise<NatsServer>;
  /** Needs the streams. Archives once, as the auditor's timer would. */
  startAgents(auditorConfig: string): Promise<void>;
  stopAgents(): void;
}

export async function planManagedServers(
  dir: string,
  copies: number,
  binaryOf: (index: number) => string = findNatsServer,
): Promise<ManagedServers> {
  const [port = 0, routePort] = await reservePorts(2);
  const hosts = Array.from({ length: copies }, (_, i) => `127.0.0.${i + 1}`);
  const agents: ChildProcess[] = [];
  const stopAgents = (): void => {
    process.off("exit", stopAgents);
    for (const agent of agents) agent.kill("SIGKILL");
  };
  process.on("exit", stopAgents);
  return {
    urls: hosts.map((host) => `nats://${host}:${port}`),
    async startServer(i, provisioner, storage) {
      const [at, storeDir] = [join(dir, `nats-${i}`), join(dir, `store-${i}`)];
      for (const folder of [at, storeDir]) await mkdir(folder, { mode: 0o700 });
      await copyFile(join(dir, "cluster.toml"), join(at, "cluster.toml"));
      const network = { name: `test-${i}`, host: hosts[i]!, hosts, port, routePort, tls: false };
      await installAgent(at, {
        ...network,
        storeDir,
        storage,
        provisioner,
        syncAlways: false,
        isNew: false,
      });
      const managed = { file: join(at, "server.conf"), port };
      return await startNatsServer({ dir: at, binary: binaryOf(i), managed });
    },
    async startAgents(auditorConfig) {
      for (const i of hosts.keys()) {
        const args = [...programOf("thsm-agent"), "--config", join(dir, `nats-${i}/agent.toml`)];
        // `binaryOf` may name a wrapper that cannot test a configuration.
        const env = { ...process.env, THSM_NATS_SERVER: findNatsServer() };
        agents.push(spawn(process.execPath, args, { stdio: "ignore", env }));
      }
      const archive = ["audit", "archive", "--auditor", auditorConfig, "--jobs", "1"];
      await succeedThsm(archive);
    },
    stopAgents,
  };
}
