/** @module A cluster with a roster and TLS on loopback addresses, whose NATS servers have real agents. */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstreamManager, type JetStreamManager } from "@nats-io/jetstream";
import type { NatsConnection } from "nats";
import { asInstalled, findNatsServer } from "../../src/admin/dev/programs.js";
import { installAgent, type AgentSettings } from "../../src/deployment/agent-files.js";
import { readAgentState, type AgentState } from "../../src/deployment/agent-state.js";
import { createMember } from "../../src/deployment/member-files.js";
import type { PartRole, PublicPart } from "../../src/deployment/public-part.js";
import { readCluster, type Cluster, type Role } from "../../src/identity/cluster.js";
import { readIdentityFile } from "../../src/identity/identity-file.js";
import type { IdentityKey } from "../../src/identity/identity-key.js";
import type { RosterStep } from "../../src/identity/roster.js";
import { silentLogger } from "../../src/base/log.js";
import { packageFolder } from "../../src/base/package.js";
import {
  signClusterEvent,
  type ClusterEventFields,
} from "../../src/streams/wire/cluster-events.js";
import { connectNats } from "../../src/streams/connection/connection.js";
import { Publisher } from "../../src/streams/access/publish.js";
import { StreamReader } from "../../src/streams/access/read.js";
import { limitsFor, streamSettings } from "../../src/streams/layout/settings.js";
import { storedSubject } from "../../src/streams/wire/subjects.js";
import { eventually } from "./eventually.js";
import { reservePort } from "./ports.js";
import { stepOf, type Change } from "./rosters.js";
import { runThsm } from "./commands.js";
import type { Outcome } from "./run.js";
import { settled, settledForAudit } from "./settled.js";
import { assembleCluster, certify } from "./cluster-files.js";

export interface AgentClusterOptions {
  readonly servers?: number;
  readonly binary?: string;
  readonly storage?: number;
  /** Marks the auditor as archiving. */
  readonly isArchiving?: boolean;
  /** The streams are from before the migration to a roster. */
  readonly isMigrated?: boolean;
  readonly whenFull?: "evict";
  readonly syncAlways?: boolean;
  /** Protects the identity of bob, which PKCS#11 needs. */
  readonly pin?: string;
}

const nodes = ["n1", "n2", "n3"];

export function programOf(name: string): string[] {
  return asInstalled(join(packageFolder, `dist/programs/${name}.js`));
}

/** Servers s1 …, nodes n1 to n3, clients alice and bob (token "zones", no PIN), operator op and auditor aud. */
export class AgentCluster {
  dir = "";
  cluster!: Cluster;
  parts: PublicPart[] = [];
  readonly servers: string[];
  readonly settings: Map<string, AgentSettings> = new Map();
  readonly processes: Map<string, ChildProcess> = new Map();
  readonly logs: Map<string, string> = new Map();
  readonly keys: Map<string, IdentityKey> = new Map();
  readonly #options: AgentClusterOptions;
  binary: string;
  readonly #connections: NatsConnection[] = [];

  constructor(options: AgentClusterOptions = {}) {
    this.#options = options;
    this.binary = options.binary ?? findNatsServer();
    this.servers = Array.from({ length: options.servers ?? 1 }, (_, i) => `s${i + 1}`);
  }

  at(...names: string[]): string {
    return join(this.dir, ...names);
  }

  async install(): Promise<void> {
    const dir = (this.dir = await mkdtemp(join(tmpdir(), "thsm-agent-")));
    const [port, routePort] = [await reservePort(), await reservePort()];
    const hosts = this.servers.map((_, i) => `127.0.0.${i + 1}`);
    const members = await Promise.all([
      ...this.servers.map((name, i) => this.#create("server", name, [hosts[i]!])),
      ...nodes.map((name) => this.#create("node", name)),
      ...["alice", "bob"].map((name) => this.#create("client", name)),
      this.#create("operator", "op"),
      this.#create("auditor", "aud"),
    ]);
    const paths = {
      dir,
      natsDir: dir,
      natsStoreDir: dir,
      dataDir: "data",
      socket: this.at("socket"),
    };
    const tokens = [{ name: "zones", clients: ["alice", "bob"] }];
    this.parts = await assembleCluster(
      { ...paths, folderOf: ({ name }) => name, name: "test", keys: {}, tokens, port, tls: true },
      members,
      this.#options.isArchiving ? ["aud"] : [],
    );
    this.cluster = await readCluster(this.at("op/cluster.toml"));
    for (const [i, name] of this.servers.entries()) {
      const storeDir = this.at(name, "store");
      await mkdir(storeDir);
      const { storage = 64 << 20 } = this.#options;
      const provisioner = this.parts.at(-1)!.login!;
      this.settings.set(name, {
        name,
        host: hosts[i]!,
        hosts,
        port,
        routePort,
        tls: true,
        storeDir,
        storage,
        provisioner,
        syncAlways: this.#options.syncAlways ?? false,
        whenFull: this.#options.whenFull,
        isNew: this.#options.isMigrated !== true,
      });
      await installAgent(this.at(name), this.settings.get(name)!);
    }
  }

  /** Starts the servers and their agents, and waits for the streams and consumers. */
  async start(): Promise<void> {
    for (const server of this.servers) this.startServer(server);
    if (this.#options.isMigrated)
      await this.until("the streams", () => this.#createOlderStreams().catch(() => undefined));
    for (const server of this.servers) this.startAgent(server);
    await this.applied();
    const manager = await this.manager();
    await this.until("the consumers", () =>
      Promise.all([
        manager.consumers.info("THSM_DEAL", "node-n3"),
        manager.consumers.info("THSM_REQ", "nodes"),
      ]).catch(() => undefined),
    );
    // That agent gives up its right to create streams, and a request during the reload may find no responder.
    await this.until("the reload after the streams", () => {
      const log = this.logs.get("agent-s1") ?? "";
      return log.lastIndexOf('"server-configured"') > log.lastIndexOf('"stream-created"');
    });
  }

  startServer(server: string): ChildProcess {
    return this.#spawn(server, this.binary, ["-c", this.at(server, "server.conf")]);
  }

  startAgent(server: string, flags: string[] = [], env: NodeJS.ProcessEnv = {}): ChildProcess {
    const args = [...programOf("thsm-agent"), "--config", this.at(server, "agent.toml"), ...flags];
    return this.#spawn(`agent-${server}`, process.execPath, args, env);
  }

  startNodes(names: string[] = nodes): void {
    for (const name of names)
      this.#spawn(name, process.execPath, [
        ...programOf("thsm-node"),
        "--config",
        this.at(name, "node.toml"),
      ]);
  }

  async stop(name: string, signal: NodeJS.Signals = "SIGKILL"): Promise<void> {
    const child = this.processes.get(name)!;
    if (child.kill(signal)) await once(child, "exit");
  }

  async close(): Promise<void> {
    await Promise.all(this.#connections.map((one) => one.close()));
    for (const [name, { spawnargs }] of this.processes)
      await this.stop(name, spawnargs.includes("--supervise") ? "SIGTERM" : "SIGKILL");
    await rm(this.dir, { recursive: true, force: true });
  }

  settled(): Promise<void> {
    return settled(this.dir, this.at("aud/auditor.toml"));
  }

  /** An audit first waits until the cluster is at rest. */
  async thsm(config: string, ...args: string[]): Promise<Outcome> {
    await settledForAudit(this.dir, args);
    const env = { ...process.env, THSM_PIN: "1234", THSM_NATS_SERVER: this.binary };
    return await runThsm(["--config", this.at(config), ...args], {
      env,
    });
  }

  async connect(name: string, server: number = 0): Promise<NatsConnection> {
    const connection = await connectNats({
      servers: [this.cluster.servers[server]!],
      name,
      loginFile: this.at(name, "login.nk"),
      tls: {
        caFile: this.at(name, "ca.pem"),
        certFile: this.at(name, "cert.pem"),
        keyFile: this.at(name, "key.pem"),
      },
      log: silentLogger,
      timeoutMs: 30_000,
    });
    this.#connections.push(connection);
    return connection;
  }

  async manager(name: string = "op"): Promise<JetStreamManager> {
    return await jetstreamManager(await this.connect(name), { checkAPI: false });
  }

  /** Creates a member's keys and certificate, and returns the change that adds it. */
  async adding(role: Role, name: string, login?: string): Promise<Change> {
    const part = await this.#create(role, name);
    await certify(this.dir, this.at(name), part, this.servers.length > 1);
    return {
      add: [{ role, name, identity: part.identity!, login: login ?? part.login! }],
      settings: { destroyDelayDays: 0, keys: {} },
    };
  }

  step(change: Change, approvers?: string[]): RosterStep {
    return stepOf(this.cluster.roster!, change, approvers, (name) => this.keys.get(name)!);
  }

  async publish(signer: string, fields: ClusterEventFields): Promise<void> {
    const connection = await this.connect("op");
    const publisher = new Publisher(connection, new StreamReader(connection), "op");
    await publisher
      .publish(signClusterEvent(this.keys.get(signer)!, fields))
      .finally(() => publisher.close());
    await connection.close();
  }

  publishStep({ proposal, approvals }: RosterStep): Promise<void> {
    return this.publish("n1", { type: "roster-adopted", node: "n1", proposal, approvals });
  }

  /** Publishes an approved roster. */
  async adopt(change: Change): Promise<void> {
    const step = this.step(change);
    this.cluster.adopt(this.cluster.roster!.successor(step, "untrusted"));
    await this.publishStep(step);
  }

  state(server: string = "s1"): Promise<AgentState | undefined> {
    return readAgentState(this.at(server));
  }

  /** Waits until every server has loaded the newest roster. */
  async applied(): Promise<void> {
    const { version, hash } = this.cluster.roster!;
    for (const server of this.servers)
      await this.until(
        `roster ${version} on ${server}`,
        async () => (await this.state(server))?.roster === `${version} ${hash}`,
      );
  }

  /** As `eventually`, with the time that three servers may need on a busy machine. */
  until<T>(what: string, condition: () => Promise<T | undefined> | T | undefined): Promise<T> {
    return eventually(what, condition, 120_000);
  }

  async #createOlderStreams(): Promise<true> {
    const { streams } = await this.manager("provisioner");
    const limits = limitsFor(this.#options.storage ?? 64 << 20);
    for (const { name = "", ...settings } of streamSettings(limits, this.servers.length)) {
      const [src = ""] = settings.subjects ?? [];
      const republishes = name !== "THSM_DEAL" && name !== "THSM_SHARE";
      await streams.add({
        ...settings,
        name,
        ...(name !== "THSM_DEAL" && { deny_purge: true }),
        ...(republishes && { republish: { src, dest: storedSubject(src) } }),
      });
    }
    return true;
  }

  async #create(role: PartRole, name: string, hosts?: string[]): Promise<PublicPart> {
    const pin = name === "bob" ? this.#options.pin : undefined;
    const protection = pin === undefined ? undefined : { pin };
    const part = await createMember({
      dir: this.at(name),
      role,
      name,
      hosts,
      protection,
      tls: true,
    });
    if (role !== "server" && pin === undefined)
      this.keys.set(
        name,
        (await readIdentityFile(this.at(name, "identity.json"))).openUnprotected(),
      );
    return part;
  }

  #spawn(
    name: string,
    program: string,
    args: string[],
    more: NodeJS.ProcessEnv = {},
  ): ChildProcess {
    const env = { ...process.env, THSM_NATS_SERVER: this.binary, THSM_LOG_LEVEL: "info", ...more };
    const child = spawn(program, args, { env, stdio: ["ignore", "ignore", "pipe"] });
    child.stderr.on("data", (data: Buffer) =>
      this.logs.set(name, (this.logs.get(name) ?? "") + data.toString()),
    );
    this.processes.set(name, child);
    return child;
  }
}
