/** @module A cluster with a roster and TLS on loopback addresses, whose NATS servers have real agents. */
import type { ChildProcess } from "node:child_process";
import { mkdir } from "node:fs/promises";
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
import type { Outcome } from "./run.js";
import { TestBed } from "./test-bed.js";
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
  /** Gives each server a monitoring port, which `settings` has. */
  readonly isMonitored?: boolean;
  /** Protects the identity of bob, which PKCS#11 needs. */
  readonly pin?: string;
}

const nodes = ["n1", "n2", "n3"];

export function programOf(name: string): string[] {
  return asInstalled(join(packageFolder, `dist/programs/${name}.js`));
}

/** Servers s1 …, nodes n1 to n3, clients alice and bob (token "zones", no PIN), operator op and auditor aud. */
export class AgentCluster extends TestBed {
  cluster!: Cluster;
  parts: PublicPart[] = [];
  readonly servers: string[];
  readonly settings: Map<string, AgentSettings> = new Map();
  readonly keys: Map<string, IdentityKey> = new Map();
  readonly #options: AgentClusterOptions;
  readonly #connections: NatsConnection[] = [];

  constructor(options: AgentClusterOptions = {}) {
    super();
    this.#options = options;
    this.env["THSM_PIN"] = "1234";
    this.binary = options.binary ?? findNatsServer();
    this.servers = Array.from({ length: options.servers ?? 1 }, (_, i) => `s${i + 1}`);
  }

  /** The nats-server that starts next, and with which agents and commands test a configuration. */
  get binary(): string {
    return this.env["THSM_NATS_SERVER"]!;
  }

  set binary(file: string) {
    this.env["THSM_NATS_SERVER"] = file;
  }

  async install(): Promise<void> {
    const dir = this.root;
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
      socket: this.path("socket"),
    };
    const tokens = [{ name: "zones", clients: ["alice", "bob"] }];
    this.parts = await assembleCluster(
      { ...paths, folderOf: ({ name }) => name, name: "test", keys: {}, tokens, port, tls: true },
      members,
      this.#options.isArchiving ? ["aud"] : [],
    );
    this.cluster = await readCluster(this.path("op/cluster.toml"));
    for (const [i, name] of this.servers.entries()) {
      const storeDir = this.path(name, "store");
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
        ...(this.#options.isMonitored && { monitorPort: await reservePort() }),
      });
      await installAgent(this.path(name), this.settings.get(name)!);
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
    return this.#startMember(server, this.binary, ["-c", this.path(server, "server.conf")]);
  }

  startAgent(server: string, flags: string[] = [], env: NodeJS.ProcessEnv = {}): ChildProcess {
    const args = [
      ...programOf("thsm-agent"),
      "--config",
      this.path(server, "agent.toml"),
      ...flags,
    ];
    return this.#startMember(`agent-${server}`, process.execPath, args, env);
  }

  startNodes(names: string[] = nodes): void {
    for (const name of names)
      this.#startMember(name, process.execPath, [
        ...programOf("thsm-node"),
        "--config",
        this.path(name, "node.toml"),
      ]);
  }

  /** Also waits until they serve. */
  async startServing(names: string[] = nodes): Promise<void> {
    const starts = (name: string): number => (this.logs.get(name) ?? "").split('"serving"').length;
    const before = names.map(starts);
    this.startNodes(names);
    for (const [i, name] of names.entries())
      await this.until(`${name} to serve`, () => starts(name) > before[i]!);
  }

  /** `config` is relative to the root. */
  thsmAs(config: string, ...args: string[]): Promise<Outcome> {
    return this.thsm("--config", this.path(config), ...args);
  }

  async connect(name: string, server: number = 0): Promise<NatsConnection> {
    const connection = await connectNats({
      servers: [this.cluster.servers[server]!],
      name,
      loginFile: this.path(name, "login.nk"),
      tls: {
        caFile: this.path(name, "ca.pem"),
        certFile: this.path(name, "cert.pem"),
        keyFile: this.path(name, "key.pem"),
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
    await certify(this.root, this.path(name), part, this.servers.length > 1);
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
  async changeRoster(change: Change): Promise<void> {
    const step = this.step(change);
    this.cluster.adopt(this.cluster.roster!.successor(step, "untrusted"));
    await this.publishStep(step);
  }

  state(server: string = "s1"): Promise<AgentState | undefined> {
    return readAgentState(this.path(server));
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

  protected override get auditorConfig(): string {
    return this.path("aud/auditor.toml");
  }

  protected override async endAll(): Promise<void> {
    await Promise.all(this.#connections.map((one) => one.close()));
    await super.endAll();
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
      dir: this.path(name),
      role,
      name,
      hosts,
      protection,
      tls: true,
    });
    if (role !== "server" && pin === undefined)
      this.keys.set(
        name,
        (await readIdentityFile(this.path(name, "identity.json"))).openUnprotected(),
      );
    return part;
  }

  #startMember(
    name: string,
    program: string,
    args: string[],
    more: NodeJS.ProcessEnv = {},
  ): ChildProcess {
    const env = { THSM_NATS_SERVER: this.binary, THSM_LOG_LEVEL: "info", ...more };
    return this.spawn(name, program, args, env);
  }
}
