/**
 * @module A whole cluster but for its nodes: a roster, a real nats-server with the agent's server.conf,
 * provisioned streams, identities in files. What answers is up to the test.
 */
import { existsSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import { createUser } from "@nats-io/nkeys";
import type { NatsConnection } from "nats";
import { defaultMaxBytes } from "../../src/deployment/nats-config.js";
import { provisioner } from "../../src/deployment/nats-permissions.js";
import { parseCluster, readCluster, type Cluster } from "../../src/identity/cluster.js";
import { createIdentityFile, readIdentityFile } from "../../src/identity/identity-file.js";
import type { IdentityKey } from "../../src/identity/identity-key.js";
import { silentLogger } from "../../src/base/log.js";
import { connectNats } from "../../src/streams/connection/connection.js";
import { provision } from "../../src/streams/layout/provision.js";
import { sharedConsumerName, type StreamLimits } from "../../src/streams/layout/settings.js";
import { streamNames } from "../../src/streams/wire/subjects.js";
import { eventually } from "./eventually.js";
import { planManagedServers } from "./managed-servers.js";
import type { NatsServer } from "./nats-server.js";
import { settled } from "./settled.js";
import { TestBed } from "./test-bed.js";
import { majorityOf } from "../../src/base/util/threshold.js";

const mebibyte = 1 << 20;
export const testLimits: StreamLimits = {
  requests: 64 * mebibyte,
  shares: 128 * mebibyte,
  audit: 64 * mebibyte,
  keys: 64 * mebibyte,
  deals: 8 * mebibyte,
};

export const nodeNames: readonly string[] = ["n1", "n2", "n3", "n4", "n5"];
/** alice and bob share the token "zones", eve has "other". */
export const clientNames: readonly string[] = ["alice", "bob", "eve"];

const operatorName = "op";
export const auditorName = "aud";
const watchers: ReadonlyMap<string, string> = new Map([
  [operatorName, "operator"],
  [auditorName, "auditor"],
]);

export interface TestCluster {
  readonly dir: string;
  readonly server: NatsServer;
  /** `server` and the others. */
  readonly servers: readonly NatsServer[];
  readonly cluster: Cluster;
  /** Logs in as a member, or as the provisioner. Closed with the cluster. */
  connect(name: string): Promise<NatsConnection>;
  key(name: string): IdentityKey;
  /** client.toml of a client, with further lines. Returns its path. */
  clientConfig(name: string, ...lines: string[]): Promise<string>;
  /** node.toml of a node, likewise. */
  configure(name: string, ...lines: string[]): Promise<string>;
  settled(): Promise<void>;
  stop(): Promise<void>;
}

export interface TestClusterOptions {
  readonly limits?: StreamLimits;
  readonly nodes?: readonly string[];
  /** The lines of the section `[keys]`. Default: none. */
  readonly keys?: readonly string[];
  /** Runs an agent for each server, and archives once, for system tests. */
  readonly isManaged?: boolean;
  /** Leave the streams out. */
  readonly isBare?: boolean;
  /** How many NATS servers keep each stream. Members connect to any. */
  readonly copies?: number;
  /** The program of a NATS server, by its number from 0 on; default: the usual one. */
  readonly natsServer?: (index: number) => string;
}

export async function startCluster(options: TestClusterOptions = {}): Promise<TestCluster> {
  const { limits = testLimits, nodes = nodeNames, isBare = false, copies = 1 } = options;
  const { isManaged = false, keys: keysSection = [] } = options;
  const bed = new TestBed();
  const dir = bed.root;
  const logins = new Map<string, string>();
  const keys = new Map<string, IdentityKey>();
  const members: string[] = [];
  for (const name of [provisioner, ...nodes, ...clientNames, operatorName, auditorName]) {
    const login = createUser();
    logins.set(name, login.getPublicKey());
    await writeFile(join(dir, `${name}.nk`), login.getSeed(), { mode: 0o600 });
    if (name === provisioner) continue;
    const file = join(dir, `${name}.json`);
    const { text } = await createIdentityFile(file, name);
    keys.set(name, (await readIdentityFile(file)).openUnprotected());
    const role = nodes.includes(name) ? "node" : (watchers.get(name) ?? "client");
    members.push(
      `[[${role}]]\nname = "${name}"\nidentity = "${text}"\nlogin = "${login.getPublicKey()}"`,
    );
  }
  const managed = await planManagedServers(bed, copies, options.natsServer);
  const { urls } = managed;
  const clusterFile = [
    `version = 1\nname = "test"\nservers = ${JSON.stringify(urls)}`,
    ...members,
    `[[token]]\nname = "zones"\nclients = ["alice", "bob"]`,
    `[[token]]\nname = "other"\nclients = ["eve"]`,
    "[keys]",
    ...keysSection,
    `[roster]\nquorum = ${majorityOf(nodes.length)}\narchiving = ["${auditorName}"]\nlargeRequests = true`,
  ];
  await writeFile(join(dir, "cluster.toml"), clusterFile.join("\n"));
  // With more storage, the agents would raise the limits.
  const sum = Object.values(limits).reduce((total: number, one: number) => total + one, 0);
  const storage = isManaged ? sum : defaultMaxBytes;
  const servers: NatsServer[] = [];
  for (let i = 0; i < copies; i++)
    servers.push(await managed.startServer(i, logins.get(provisioner) ?? "", storage));
  const [server] = servers;
  if (server === undefined) throw new RangeError("a cluster has a server");

  const connections: NatsConnection[] = [];
  const connect = async (name: string): Promise<NatsConnection> => {
    const connection = await connectNats({
      servers: urls,
      name,
      loginFile: join(dir, `${name}.nk`),
      log: silentLogger,
      timeoutMs: 20_000,
    });
    connections.push(connection);
    return connection;
  };
  const writeConfig = async (name: string, lines: readonly string[]): Promise<string> => {
    const path = join(dir, `${name}.toml`);
    const own = `version = 1\nname = "${name}"\ncluster = "cluster.toml"`;
    const files = `identityFile = "${name}.json"\nloginFile = "${name}.nk"`;
    const archive = isManaged && name === auditorName ? ['archive = "archive"'] : [];
    await writeFile(path, [own, files, ...archive, ...lines].join("\n"));
    return path;
  };
  const stop = async (): Promise<void> => {
    for (const connection of connections) await connection.close();
    for (const one of servers) await one.kill();
    await bed.close();
  };
  try {
    if (!isBare) await provisionWhenReady(await connect(provisioner), limits, nodes, copies);
    if (isManaged) await managed.startAgents(await writeConfig(auditorName, []));
    if (!isBare) await (isManaged ? untilRequestsArePushed({ connect }) : managed.pushRequests());
  } catch (error) {
    // A server that is left running keeps mocha from exiting.
    await stop();
    throw error;
  }
  return {
    dir,
    server,
    servers,
    cluster: await readCluster(join(dir, "cluster.toml")),
    connect,
    key(name) {
      const key = keys.get(name);
      if (key === undefined) throw new RangeError(`no member ${name}`);
      return key;
    },
    clientConfig: (name, ...lines) => writeConfig(name, lines),
    configure(name, ...lines) {
      // As on a development cluster, nodes erase at once.
      const isStated = lines.some((line) => line.includes("destroyDelayDays"));
      const delay = isStated ? [] : ["destroyDelayDays = 0"];
      return writeConfig(name, [`dataDir = "data-${name}"`, ...delay, ...lines]);
    },
    async settled() {
      const auditor = join(dir, `${auditorName}.toml`);
      await settled(dir, existsSync(auditor) ? auditor : await writeConfig(auditorName, []));
    },
    stop,
  };
}

/** An agent creates the shared consumer some seconds after each start of a single server. Until then, nodes poll. */
export async function untilRequestsArePushed(cluster: Pick<TestCluster, "connect">): Promise<void> {
  const connection = await cluster.connect(operatorName);
  const { consumers } = await jetstreamManager(connection, { checkAPI: false });
  await eventually(
    "the shared consumer",
    () => consumers.info(streamNames.requests, sharedConsumerName).catch(() => undefined),
    60_000,
  );
  await connection.close();
}

/** What cluster.toml says once these nodes are retired. */
export async function retire(
  { dir, cluster }: TestCluster,
  ...nodes: readonly string[]
): Promise<Cluster> {
  const file = join(dir, "cluster.toml");
  const names = new RegExp(`^name = "(${nodes.join("|")})"$`, "gm");
  const text = (await readFile(file, "utf8")).replace(names, "$&\nretired = true");
  const quorum = majorityOf(cluster.parties.length - nodes.length);
  return parseCluster(text.replace(/^quorum = .*$/m, `quorum = ${quorum}`), file);
}

/** Several servers choose a leader first. */
async function provisionWhenReady(...streams: Parameters<typeof provision>): Promise<void> {
  for (const deadline = Date.now() + 30_000; ; await sleep(200)) {
    try {
      await provision(...streams);
      return;
    } catch (error) {
      if (streams[3] === 1 || Date.now() > deadline) throw error;
    }
  }
}
