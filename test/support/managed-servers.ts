/** @module The NATS servers, agents and archive of a test cluster. */
import { copyFile, mkdir } from "node:fs/promises";
import { join } from "node:path";
import { jetstreamManager } from "@nats-io/jetstream";
import { findNatsServer } from "../../src/admin/dev/programs.js";
import { installAgent } from "../../src/deployment/agent-files.js";
import { silentLogger } from "../../src/base/log.js";
import { connectNats } from "../../src/streams/connection/connection.js";
import { sharedConsumer } from "../../src/streams/layout/settings.js";
import { streamNames } from "../../src/streams/wire/subjects.js";
import { startNatsServer, type NatsServer } from "./nats-server.js";
import { reservePorts } from "./ports.js";
import { succeedThsm } from "./commands.js";
import { programOf } from "./agents.js";
import type { TestBed } from "./test-bed.js";

export interface ManagedServers {
  readonly urls: readonly string[];
  /** Needs cluster.toml. */
  startServer(index: number, provisioner: string, storage: number): Promise<NatsServer>;
  /** Needs the streams. Archives once, as the auditor's timer would. */
  startAgents(auditorConfig: string): Promise<void>;
  /** In place of the agents, creates the shared consumer. A single server forgets it when it restarts, and nodes then poll. */
  pushRequests(): Promise<void>;
}

export async function planManagedServers(
  bed: TestBed,
  copies: number,
  binaryOf: (index: number) => string = findNatsServer,
): Promise<ManagedServers> {
  const [port = 0, routePort] = await reservePorts(2);
  const hosts = Array.from({ length: copies }, (_, i) => `127.0.0.${i + 1}`);
  const urls = hosts.map((host) => `nats://${host}:${port}`);
  return {
    urls,
    async startServer(i, provisioner, storage) {
      const [at, storeDir] = [bed.path(`nats-${i}`), bed.path(`store-${i}`)];
      for (const folder of [at, storeDir]) await mkdir(folder, { mode: 0o700 });
      await copyFile(bed.path("cluster.toml"), join(at, "cluster.toml"));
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
        const args = [...programOf("thsm-agent"), "--config", bed.path(`nats-${i}/agent.toml`)];
        // `binaryOf` may name a wrapper that cannot test a configuration.
        bed.spawn(`agent-${i}`, process.execPath, args, { THSM_NATS_SERVER: findNatsServer() });
      }
      const archive = ["audit", "archive", "--as", auditorConfig, "--jobs", "1"];
      await succeedThsm(archive);
    },
    async pushRequests() {
      const connection = await connectNats({
        servers: urls.slice(0, 1),
        name: "agent-test-0",
        loginFile: bed.path("nats-0/agent.nk"),
        log: silentLogger,
        timeoutMs: 20_000,
      });
      try {
        const { consumers } = await jetstreamManager(connection, { checkAPI: false });
        await consumers.add(streamNames.requests, { ...sharedConsumer });
      } finally {
        await connection.close();
      }
    },
  };
}
