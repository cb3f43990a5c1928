/**
 * @module The cluster under test: three NATS servers with their agents, five nodes and an archiving auditor, each on
 * its own host, and two applications that sign continuously.
 */
import { createPublicKey, type KeyObject } from "node:crypto";
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { readAgentState } from "../../src/deployment/agent-state.js";
import { readCluster } from "../../src/identity/cluster.js";
import { streamNames } from "../../src/streams/wire/subjects.js";
import { compile } from "../../test/support/compile.js";
import { eventually } from "../../test/support/eventually.js";
import { run, type Outcome } from "../../test/support/run.js";
import type { KeyType } from "../bench/sign-load.js";
import { commandOf, serverCommandOf, installerOf, ownBuild, type Build } from "./build.js";
import { CallLog, type Call } from "./calls.js";
import { agentNames, agentOf, auditorHost, clientHost, nodeNames, serverNames } from "./hosts.js";
import { configureAgent, monitorPortsOf, pin, type ClusterOptions } from "./install.js";
import type { Network } from "./network.js";
import { areConnected } from "./routes.js";
import { Service } from "./service.js";

const built = fileURLToPath(new URL("../..", import.meta.url));
export const pkcs11Module: string = join(built, "module/libthsm-pkcs11.so");
export const daemonName = "daemon";
const label = "load";
const floodStorage = 600 << 20;
/** As in thsm-nats.service. */
export const serverEnv: NodeJS.ProcessEnv = { GOGC: "50" };
/** Each caller's pause between calls: short enough to catch every fault, and long enough not to load the machine. */
const pauseMs = 400;
/** A server's monitoring port is open only on its own host. The arguments are the port and the path. */
const httpGet = String.raw`exec 3<>"/dev/tcp/127.0.0.1/$0" && printf 'GET /%s HTTP/1.0\r\n\r\n' "$1" >&3 && exec cat <&3`;

/** Of one replicated thing, a stream or a consumer, as NATS' monitoring tells it. */
interface Replicated {
  readonly name: string;
  readonly cluster?: { readonly leader?: string };
}
interface StreamDetail extends Replicated {
  readonly consumer_detail?: readonly Replicated[];
}

export class FaultCluster {
  readonly network: Network;
  readonly #options: ClusterOptions;
  readonly #build: Build;
  readonly #services = new Map<string, Service>();
  readonly #callLogs: readonly CallLog[];
  readonly #monitorPorts: ReadonlyMap<string, number>;

  private constructor(
    options: ClusterOptions,
    build: Build,
    monitorPorts: ReadonlyMap<string, number>,
  ) {
    this.#build = build;
    this.#monitorPorts = monitorPorts;
    this.#options = options;
    this.network = options.network;
    this.#callLogs = ["module", "library"].map((name) => new CallLog(this.#path(name), name));
  }

  /** Starts the NATS servers, and waits until their agents have created the streams. */
  static async start(options: ClusterOptions, build: Build = ownBuild): Promise<FaultCluster> {
    const install = await installerOf(build);
    await install(options);
    return await FaultCluster.resume(options, build);
  }

  /** As `start`, for a cluster that is already installed in `options.dir`. */
  static async resume(options: ClusterOptions, build: Build): Promise<FaultCluster> {
    const cluster = new FaultCluster(options, build, await monitorPortsOf(options.dir));
    await mkdir(cluster.#path("log"), { recursive: true });
    cluster.#addServices();
    for (const name of [...serverNames, ...agentNames]) cluster.service(name).start();
    await cluster.healthy();
    return cluster;
  }

  async startMembers(): Promise<void> {
    for (const name of [...nodeNames, daemonName]) this.service(name).start();
    for (const name of nodeNames) await this.service(name).logged('"serving"');
  }

  /** Starts a node that has joined after the installation. */
  async startNewNode(name: string): Promise<void> {
    this.#addNode(name);
    this.service(name).start();
    await this.service(name).logged('"serving"');
  }

  /** Waits for the first segment and its audit. */
  async startArchiving(): Promise<void> {
    this.service(auditorHost).start();
    await this.service(auditorHost).logged("its receipt is on THSM_KEY", 120_000);
  }

  /** The restart ends the agents' pause after an earlier hand-over. */
  async setPlacement(placeLeader: boolean): Promise<void> {
    for (const server of serverNames) {
      await configureAgent(this.#path("cluster", server), { placeLeader });
      await this.service(agentOf(server)).restart();
    }
  }

  /** Without room for it, a flood would fill a stream before an agent could suspend its sender. */
  async enlargeStreams(): Promise<void> {
    const dirs = serverNames.map((server) => this.#path("cluster", server));
    for (const dir of dirs) await configureAgent(dir, { storage: floodStorage });
    const isLarge = async (): Promise<boolean> =>
      (await Promise.all(dirs.map(readAgentState))).some(
        (state) => (state?.capacity ?? 0) > floodStorage / 2,
      );
    await eventually("larger streams", isLarge, 60_000);
  }

  /** Starts test/support/flooder.ts with a member's login. */
  async startFlooder(member: string, ...how: string[]): Promise<Service> {
    const dir = this.#path("cluster", member);
    const { servers } = await readCluster(join(dir, "cluster.toml"));
    const command = [
      process.execPath,
      join(built, "test/support/flooder.js"),
      dir,
      member,
      servers.join(),
      ...how,
    ];
    const plan = { name: "flooder", log: this.#path("log", "flooder"), restartMs: 3_600_000 };
    const flooder = new Service({ ...plan, command: this.network.on(clientHost, ...command) });
    flooder.start();
    return flooder;
  }

  /** The agents' warnings that do not end within a minute. */
  async agentWarnings(): Promise<string[]> {
    for (const deadline = Date.now() + 60_000; ; await sleep(250)) {
      const found: string[] = [];
      for (const server of serverNames) {
        const state = await readAgentState(this.#path("cluster", server));
        const warnings = state?.roster ? state.warnings : ["it has not configured its server"];
        found.push(...warnings.map((text) => `${server}: ${text}`));
      }
      if (found.length === 0 || Date.now() > deadline) return found;
    }
  }

  async generateKey({ flags }: KeyType, keyLabel: string): Promise<void> {
    await this.#succeed("key", "generate", "--label", keyLabel, ...flags);
  }

  #path(...names: string[]): string {
    return join(this.#options.dir, ...names);
  }

  #addServices(): void {
    const { natsServer, archiveSeconds } = this.#options;
    for (const name of serverNames) {
      const config = this.#path("cluster", name, "server.conf");
      const server = serverCommandOf(this.#build, natsServer, "-c", config);
      this.#add(name, name, server, 1000, serverEnv);
      const agent = this.#configured("thsm-agent", name, "agent.toml");
      this.#add(agentOf(name), name, agent, 5000, { THSM_NATS_SERVER: natsServer });
    }
    for (const name of nodeNames) this.#addNode(name);
    this.#add(
      daemonName,
      clientHost,
      this.#configured("thsm-pkcs11d", clientHost, "pkcs11d.toml"),
      1000,
    );
    const flags = ["--as", this.auditorConfig, "--jobs", "1", "--every", `${archiveSeconds}`];
    const cache = { XDG_CACHE_HOME: this.#path("cache", auditorHost) };
    this.#add(
      auditorHost,
      auditorHost,
      this.thsmCommand("audit", "archive", ...flags),
      5000,
      cache,
    );
  }

  #addNode(name: string): void {
    this.#add(name, name, this.#configured("thsm-node", name, "node.toml"), 5000);
  }

  #configured(program: string, host: string, file: string): string[] {
    return commandOf(this.#build, program, "--config", this.#path("cluster", host, file));
  }

  thsmCommand(...parameters: string[]): [string, ...string[]] {
    return commandOf(this.#build, "thsm", ...parameters);
  }

  #add(
    name: string,
    host: string,
    command: readonly string[],
    restartMs: number,
    env: NodeJS.ProcessEnv = {},
  ): void {
    const log = this.#path("log", name);
    const plan = { name, command: this.network.on(host, ...command), log, restartMs, env };
    this.#services.set(name, new Service(plan));
  }

  /** Generates a key, with which both programs then sign. */
  async startLoads(type: KeyType): Promise<void> {
    await this.generateKey(type, label);
    const program = this.#path("module-load");
    await compile("tools/faults/module-load.c", program);
    const pause = String(pauseMs);
    const module = [program, pkcs11Module, this.#pinFile, label, "4", pause, this.#path("module")];
    this.#add("module-load", clientHost, [...module, String(type.mechanism)], 1000, this.moduleEnv);
    const library = fileURLToPath(new URL("library-load.js", import.meta.url));
    const given = [this.clientConfig, this.#pinFile, label, "2", pause, this.#path("library")];
    this.#add("library-load", clientHost, [process.execPath, library, ...given], 1000);
    await this.resumeLoads();
  }

  async resumeLoads(): Promise<void> {
    for (const name of ["module-load", "library-load"]) this.service(name).start();
    await this.signsAgain(Date.now());
  }

  get #pinFile(): string {
    return this.#path("pin");
  }

  get #moduleConfig(): string {
    return this.#path("cluster", clientHost, "pkcs11.conf");
  }

  get clientConfig(): string {
    return this.#path("cluster", clientHost, "client.toml");
  }

  get auditorConfig(): string {
    return this.#path("cluster", auditorHost, "auditor.toml");
  }

  get operatorConfig(): string {
    return this.#path("admin", "workstation", "operator.toml");
  }

  get moduleEnv(): NodeJS.ProcessEnv {
    return { THSM_PKCS11_CONF: this.#moduleConfig };
  }

  dataOf(host: string): string {
    return this.#path("data", host);
  }

  service(name: string): Service {
    const service = this.#services.get(name);
    if (service === undefined) throw new RangeError(`there is no ${name}`);
    return service;
  }

  get services(): readonly Service[] {
    return [...this.#services.values()];
  }

  /** How often something ended by itself, until now. */
  get exits(): number {
    return [...this.#services.values()].reduce((sum, { exits }) => sum + exits, 0);
  }

  /** The peak resident memory of each process so far, in MiB. */
  get peaks(): Record<string, number> {
    return Object.fromEntries([...this.#services].map(([name, one]) => [name, one.notePeak()]));
  }

  /** A program on the client's host. */
  async run(command: readonly string[], env: NodeJS.ProcessEnv = {}): Promise<Outcome> {
    const [program, ...parameters] = this.network.on(clientHost, ...command);
    return await run(program, parameters, { env: { ...process.env, ...env } });
  }

  async thsm(...parameters: string[]): Promise<Outcome> {
    const env = { THSM_CONFIG: this.clientConfig, THSM_PIN: pin };
    return await this.run(this.thsmCommand(...parameters), env);
  }

  async #succeed(...parameters: string[]): Promise<Outcome> {
    const outcome = await this.thsm(...parameters);
    if (outcome.code !== 0) throw new Error(`thsm ${parameters.join(" ")}: ${outcome.text}`);
    return outcome;
  }

  /** Of the key that both programs sign with. */
  async publicKey(): Promise<KeyObject> {
    return createPublicKey((await this.#succeed("key", "show", label, "--pem")).stdout);
  }

  async calls(): Promise<Call[]> {
    return (await Promise.all(this.#callLogs.map((log) => log.calls()))).flat();
  }

  /** Waits until every caller has got a signature that it asked for after `time`; false after a minute. */
  async signsAgain(time: number): Promise<boolean> {
    const callers = 6;
    for (const deadline = Date.now() + 60_000; Date.now() < deadline; await sleep(200)) {
      const done = (await this.calls()).filter((call) => call.begin > time && !call.error);
      if (new Set(done.map(({ caller }) => caller)).size === callers) return true;
    }
    return false;
  }

  /** Ends both programs after their last calls. */
  async endLoads(): Promise<void> {
    for (const name of ["module-load", "library-load"]) await this.service(name).stop();
  }

  async #monitor(server: string, path: string): Promise<unknown> {
    const port = String(this.#monitorPorts.get(server));
    const [program, ...parameters] = this.network.on(
      server,
      "bash",
      "--norc",
      "-c",
      httpGet,
      port,
      path,
    );
    const { text } = await run(program, parameters, { timeoutMs: 2000 });
    try {
      return JSON.parse(text.slice(text.indexOf("\r\n\r\n")));
    } catch {
      return undefined;
    }
  }

  async #hasRoutes(): Promise<boolean> {
    if (!this.network.isOurs) return true;
    const socketsOf = async (name: string): Promise<[string, string]> => {
      const [program, ...parameters] = this.network.on(name, "ss", "-Htno");
      const { text } = await run(program, parameters, { timeoutMs: 2000 });
      return [this.network.address(name), text];
    };
    return areConnected(new Map(await Promise.all(serverNames.map(socketsOf))));
  }

  /** Waits until every server has caught up with the others, and each stream and consumer has a leader. */
  async healthy(): Promise<void> {
    const isWell = async (name: string): Promise<boolean> => {
      const answer = (await this.#monitor(name, "healthz")) as { status?: string } | undefined;
      return answer?.status === "ok";
    };
    const areAllWell = async (): Promise<boolean> =>
      (await this.#hasRoutes()) &&
      (await Promise.all(serverNames.map(isWell))).every(Boolean) &&
      isComplete(await this.#groups());
    for (const deadline = Date.now() + 90_000; !(await areAllWell()); await sleep(500)) {
      if (Date.now() > deadline) throw new Error("the servers do not get healthy");
    }
  }

  /** Streams and consumers, each with the server that leads it. A consumer's name is "STREAM CONSUMER". */
  async leaders(): Promise<ReadonlyMap<string, string>> {
    return new Map([...(await this.#groups())].filter(([, leader]) => leader !== ""));
  }

  /** As `leaders`, with "" for those that have no leader. */
  async #groups(): Promise<ReadonlyMap<string, string>> {
    const found = new Map<string, string>();
    const servers = serverNames.filter((server) => this.service(server).isUp);
    const question = "jsz?acc=THSM&streams=1&consumers=1";
    for (const output of await Promise.all(servers.map((name) => this.#monitor(name, question)))) {
      const answer = output as
        | { account_details?: { stream_detail?: readonly StreamDetail[] }[] }
        | undefined;
      for (const stream of answer?.account_details?.[0]?.stream_detail ?? []) {
        for (const one of [stream, ...(stream.consumer_detail ?? [])]) {
          const name = one === stream ? stream.name : `${stream.name} ${one.name}`;
          found.set(name, one.cluster?.leader || (found.get(name) ?? ""));
        }
      }
    }
    return found;
  }

  /** The server that a member is connected to, as its log tells. */
  async serverOf(member: string): Promise<string> {
    const output = (await this.service(member).log()).matchAll(/"server":"(?:\w+:\/\/)?([\d.]+):/g);
    const address = [...output].at(-1)?.[1];
    const server = serverNames.find((name) => this.network.address(name) === address);
    if (server === undefined) throw new Error(`${member} names no server in its log`);
    return server;
  }

  get exportDir(): string {
    return this.#path("export");
  }
}

function isComplete(groups: ReadonlyMap<string, string>): boolean {
  const consumersOf = (stream: string): number =>
    [...groups.keys()].filter((name) => name.startsWith(`${stream} `)).length;
  return (
    Object.values(streamNames).every((stream) => groups.has(stream)) &&
    consumersOf(streamNames.requests) > 0 &&
    consumersOf(streamNames.deals) >= nodeNames.length &&
    ![...groups.values()].includes("")
  );
}
