/** @module A cluster with a roster, small streams, agents, three nodes and a client that signs. */
import { randomBytes } from "node:crypto";
import { appendFile, rm } from "node:fs/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import type { NatsConnection } from "nats";
import {
  auditReport,
  openHistory,
  verifyHistory,
  type AuditReport,
  type Finding,
  type VerifyOptions,
} from "../../../src/audit/index.js";
import type { HistoryOptions } from "../../../src/audit/auditor.js";
import { agentFiles } from "../../../src/deployment/agent-config.js";
import type { KeyInfo } from "../../../src/client/index.js";
import { connect } from "../../../src/index.js";
import { isRotated } from "../../../src/streams/layout/eviction.js";
import { streamSettings } from "../../../src/streams/layout/settings.js";
import { provision } from "../../../src/streams/layout/provision.js";
import { StreamReader } from "../../../src/streams/access/read.js";
import { nodeNames, spawnNode, type NodeProcess } from "../../node/harness.js";
import type { TestCluster } from "../../support/cluster.js";
import { AgentCluster, type AgentClusterOptions } from "../../support/agents.js";

const storage = 64 << 20;

export interface Rig extends Pick<TestCluster, "dir" | "cluster" | "key" | "stop"> {
  readonly hosts: AgentCluster;
  readonly auditorFile: string;
  readonly archive: string;
  readonly signingKey: KeyInfo;
  readonly reader: StreamReader;
  /** May change the streams. */
  readonly admin: NatsConnection;
  readonly nodes: Map<string, NodeProcess>;
  startNode(name: string): Promise<NodeProcess>;
  sign(count: number): Promise<void>;
  audit(
    source?: Partial<HistoryOptions> & { isUnacknowledged?: true; isAtOnce?: true },
    options?: VerifyOptions,
  ): Promise<AuditReport>;
}

export interface RigOptions extends Pick<AgentClusterOptions, "whenFull" | "binary" | "pin"> {
  /** Of each of the three streams, in place of `capacity`. */
  readonly bytes?: number;
  /** By default, the streams deny purging, as those of a migrated cluster do. */
  readonly isTrimmed?: boolean;
}

/** Each stream holds about `capacity` signatures. */
export async function startRig(
  capacity: number,
  copies = 1,
  options: RigOptions = {},
): Promise<Rig> {
  const hosts = new AgentCluster({ ...options, servers: copies, storage, isArchiving: true });
  try {
    await startStreams(hosts, capacity, options);
    return await startMembers(hosts);
  } catch (error) {
    await hosts.close();
    throw error;
  }
}

async function startStreams(
  hosts: AgentCluster,
  capacity: number,
  { bytes: size, isTrimmed = false }: RigOptions,
): Promise<void> {
  const small = {
    requests: size ?? 660 * capacity,
    shares: size ?? 1700 * capacity,
    audit: size ?? 700 * capacity,
    deals: 1 << 20,
  };
  // THSM_KEY takes the rest, which the agents would otherwise give to the small streams.
  const keys = Object.values(small).reduce(
    (rest, bytes) => rest - bytes,
    Math.ceil(0.99 * storage),
  );
  await hosts.install();
  await rm(hosts.path("s1", agentFiles.createStreams));
  for (const server of hosts.servers) hosts.startServer(server);
  const provisioner = await hosts.until("NATS", () =>
    hosts.connect("provisioner").catch(() => undefined),
  );
  // Several servers elect a leader first.
  const [limits, replicas] = [{ ...small, keys }, hosts.servers.length];
  const create = async (): Promise<unknown> => {
    const { streams } = await jetstreamManager(provisioner, { checkAPI: false });
    for (const { name = "", ...settings } of streamSettings(limits, replicas))
      if (!isTrimmed && isRotated(name)) await streams.add({ ...settings, name, deny_purge: true });
    return await provision(provisioner, limits, nodeNames, replicas);
  };
  await hosts.until("the streams", () => create().catch(() => undefined));
  await hosts.thsmAs("s1/agent.toml", "agent", "set", "--unlock");
  for (const server of hosts.servers) hosts.startAgent(server);
  await hosts.applied();
}

async function startMembers(hosts: AgentCluster): Promise<Rig> {
  const { root: dir, cluster } = hosts;
  for (const name of nodeNames)
    await appendFile(hosts.path(name, "node.toml"), "checkpointSeconds = 1\nworkers = 1\n");
  const nodes = new Map<string, NodeProcess>();
  const startNode = async (name: string): Promise<NodeProcess> => {
    const node = spawnNode(hosts.path(name, "node.toml"));
    nodes.set(name, node);
    await node.logged("serving");
    return node;
  };
  await Promise.all(nodeNames.map(startNode));
  const client = await connect({ configFile: hosts.path("alice", "client.toml") });
  const signingKey = await client.generateKey({ token: "zones", label: "one", modulusBits: 1024 });
  const { keyId } = signingKey;
  const session = await client.openSession("zones", "archive test");
  const auditorFile = hosts.path("aud", "auditor.toml");
  await appendFile(auditorFile, 'archive = "../archive"\n');
  return {
    dir,
    key: (name) => hosts.keys.get(name)!,
    hosts,
    cluster,
    auditorFile,
    signingKey,
    archive: hosts.path("archive"),
    reader: new StreamReader(await hosts.connect("aud")),
    admin: await hosts.connect("provisioner"),
    nodes,
    startNode,
    async sign(count) {
      for (let i = 0; i < count; i++)
        await session.sign({ keyId, encoding: "pkcs1v15", hash: "sha256", data: randomBytes(32) });
    },
    async audit(source = {}, options = {}) {
      if (source.exportDir === undefined && !source.isAtOnce) await hosts.settled();
      const history = await openHistory({ configFile: auditorFile, ...source });
      try {
        const findings: Finding[] = [];
        const read = {
          ...history.source,
          ...(source.isUnacknowledged && { acknowledgements: [] }),
        };
        for (const run = verifyHistory(read, history.cluster, options); ;) {
          const { done, value } = await run.next();
          if (done === true) return auditReport(value, findings);
          if (value.severity === "finding") findings.push(value);
        }
      } finally {
        await history.close();
      }
    },
    async stop() {
      await client.close();
      for (const node of nodes.values()) await node.kill();
      await hosts.close();
    },
  };
}
