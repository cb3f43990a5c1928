/** @module The agent's settings and rosters, which `thsm agent set` and `thsm join` change while it runs. */
import { readdir, readFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { agentFiles, readAgentConfig, type AgentConfig } from "../deployment/agent-config.js";
import { serverSlots } from "../deployment/cluster-certificates.js";
import { awaitsStreams } from "../deployment/server-store.js";
import { readCluster, requireRoster, type Cluster } from "../identity/cluster.js";

export class LocalFiles {
  readonly dir: string;
  config: AgentConfig;
  cluster: Cluster;
  awaitsStreams: boolean;
  readonly #configFile: string;
  #stamp = "";
  #configText: string | undefined;

  private constructor(configFile: string, config: AgentConfig, cluster: Cluster) {
    this.#configFile = configFile;
    this.dir = dirname(configFile);
    this.config = config;
    this.cluster = cluster;
    this.awaitsStreams = awaitsStreams(this.dir, config);
  }

  /** @throws HsmError `ERR_INVALID_CONFIG`, `ERR_UNTRUSTED_FILE` */
  static async open(configFile: string): Promise<LocalFiles> {
    return new LocalFiles(
      configFile,
      await readAgentConfig(configFile),
      await clusterIn(dirname(configFile)),
    );
  }

  path(file: keyof typeof agentFiles): string {
    return join(this.dir, agentFiles[file]);
  }

  tlsPath(file: string): string {
    return join(this.dir, "tls", file);
  }

  get certificates(): { certFile: string; caFile: string }[] {
    const slots = this.config.tls ? serverSlots(this.config.hosts.length > 1) : [];
    return slots.map(({ file, caFile }) => ({
      certFile: join(this.dir, file),
      caFile: join(this.dir, caFile),
    }));
  }

  /** The paths whose stamps show a change to the settings, rosters, markers or certificates. */
  get watched(): string[] {
    const certificates = this.certificates.flatMap(({ certFile, caFile }) => [certFile, caFile]);
    const settings = [this.#configFile, this.path("cluster"), this.path("serverConf")];
    return [this.dir, ...settings, ...new Set(certificates)];
  }

  /** Whether agent.toml has changed since `refresh` read it. */
  async isOutdated(): Promise<boolean> {
    const text = await readFile(this.#configFile, "utf8").catch(() => undefined);
    return text !== undefined && text !== (this.#configText ?? text);
  }

  /** After a failure, the previous values stay. @throws as `open` */
  async refresh(): Promise<void> {
    this.#configText = undefined;
    const texts = await Promise.all(
      [this.#configFile, this.path("cluster")].map((file) => readFile(file, "utf8")),
    );
    this.#configText = texts[0];
    const stamp = [...texts, ...(await readdir(this.dir))].join();
    if (stamp === this.#stamp) return;
    this.config = await readAgentConfig(this.#configFile);
    this.awaitsStreams = awaitsStreams(this.dir, this.config);
    const read = await clusterIn(this.dir);
    if (!this.cluster.rosters.some(({ hash }) => hash === read.roster?.hash)) this.cluster = read;
    this.#stamp = stamp;
  }
}

async function clusterIn(dir: string): Promise<Cluster> {
  const file = join(dir, agentFiles.cluster);
  const cluster = await readCluster(file);
  requireRoster(cluster, file);
  return cluster;
}
