/**
 * @module The cluster under test, from `thsm init`: three NATS servers and five nodes, each on its own host, and
 * two applications that sign continuously.
 */
import { createPublicKey, type KeyObject } from "node:crypto";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { asInstalled } from "../../src/cli/programs.js";
import { streamNames } from "../../src/streams/subjects.js";
import { reservePorts } from "../../test/support/ports.js";
import { compile } from "../../test/support/compile.js";
import { run, succeed, type Outcome } from "../../test/support/run.js";
import type { KeyType } from "../bench/sign-load.js";
import { CallLog, type Call } from "./calls.js";
import { allHosts, clientHost, nodeNames, serverNames } from "./hosts.js";
import type { Network } from "./network.js";
import { Service } from "./service.js";

const built = fileURLToPath(new URL("../..", import.meta.url));
const thsmProgram = join(built, "programs/thsm.js");
export const pkcs11Module: string = join(built, "module/libthsm-pkcs11.so");
export const daemonName = "daemon";
const label = "load";
/** As in thsm-nats.service. */
const serverEnv = { GOGC: "50" };
/** Each caller's pause between calls: short enough to catch every fault, and long enough not to load the machine. */
const pauseMs = 400;
/** Small disks, that can be filled. */
const diskSizes: Readonly<Record<string, string>> = { "nats-3": "700m", n5: "96m" };

export interface ClusterOptions {
  readonly dir: string;
  readonly network: Network;
  readonly natsServer: string;
  /** Replacements in each server.conf. */
  readonly serverEdits?: Readonly<Record<string, string>>;
}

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
  readonly #services = new Map<string, Service>();
  readonly #callLogs: readonly CallLog[];
  #monitorPort = 0;
  /** How many streams and consumers there are. */
  #replicated = 0;

  private constructor(options: ClusterOptions) {
    this.#options = options;
    this.network = options.network;
    this.#callLogs = ["module", "library"].map((name) => new CallLog(this.#path(name), name));
  }

  /** Starts the NATS servers, and creates the streams. */
  static async start(options: ClusterOptions): Promise<FaultCluster> {
    const cluster = new FaultCluster(options);
    await cluster.#configure();
    for (const name of serverNames) cluster.service(name).start();
    await cluster.healthy();
    await cluster.#succeed("provision", "--dir", cluster.#path("cluster"), "--wait", "60");
    cluster.#replicated = Object.keys(streamNames).length + 2 * nodeNames.length;
    return cluster;
  }

  async startMembers(): Promise<void> {
    for (const name of [...nodeNames, daemonName]) this.service(name).start();
    for (const name of nodeNames) await this.service(name).logged('"serving"');
  }

  async generateKey({ flags }: KeyType, keyLabel: string): Promise<void> {
    await this.#succeed("key", "generate", "--label", keyLabel, ...flags);
  }

  #path(...names: string[]): string {
    return join(this.#options.dir, ...names);
  }

  async #configure(): Promise<void> {
    const { network, natsServer } = this.#options;
    const [port = 0, routes = 0, monitor = 0] = await reservePorts(3);
    this.#monitorPort = monitor;
    const hosts = serverNames.map((name) => network.address(name));
    const made = ["--dir", this.#path("cluster"), "--parties", "5", "--threshold", "3"];
    const where = ["--host", ...hosts, "--port", String(port), "--storage", "8GiB"];
    const { stdout } = await succeed(natsServer, ["--version"]);
    // It does not start with a setting that it does not know.
    const old = /v2\.\d\./.test(stdout.toString("utf8")) ? ["--no-sync-always"] : [];
    await succeed(process.execPath, [thsmProgram, "init", ...made, ...where, ...old]);
    await mkdir(this.#path("log"));
    for (const host of allHosts) await mkdir(this.dataOf(host), { recursive: true, mode: 0o700 });
    if (network.isOurs) {
      for (const [host, size] of Object.entries(diskSizes)) {
        const options = ["-t", "tmpfs", "-o", `size=${size},mode=700`];
        await succeed("mount", [...options, "tmpfs", this.dataOf(host)]);
      }
    }
    for (const name of serverNames) {
      const config = this.#path("cluster", name, "server.conf");
      await rewrite(config, {
        "/etc/nats": this.#path("cluster", name),
        "/var/lib/nats": this.dataOf(name),
        '"127.0.0.1:8222"': `"0.0.0.0:${monitor}"`,
        ":6222": `:${routes}`,
        "0.0.0.0": network.address(name),
        ...this.#options.serverEdits,
      });
      this.#add(name, name, [natsServer, "-c", config], 1000, serverEnv);
    }
    const program = (name: string): string[] => [
      process.execPath,
      ...asInstalled(join(built, "programs", name)),
    ];
    for (const name of nodeNames) {
      const config = this.#path("cluster", name, "node.toml");
      await rewrite(config, { "/var/lib/thsm": this.dataOf(name) });
      this.#add(name, name, [...program("thsm-node.js"), "--config", config], 5000);
    }
    const daemon = this.#path("cluster", "pkcs11d", "pkcs11d.toml");
    const socket = { "/run/thsm/pkcs11d.sock": this.#path("socket") };
    await rewrite(this.clientConfig, { "/var/lib/thsm-pkcs11d": this.dataOf(clientHost) });
    for (const file of [daemon, this.#moduleConfig]) await rewrite(file, socket);
    this.#add(daemonName, clientHost, [...program("thsm-pkcs11d.js"), "--config", daemon], 1000);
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
    for (const name of ["module-load", "library-load"]) this.service(name).start();
    await this.signsAgain(Date.now());
  }

  get #pinFile(): string {
    return this.#path("cluster", "knot", "pin");
  }

  get #moduleConfig(): string {
    return this.#path("cluster", "knot", "pkcs11.conf");
  }

  get clientConfig(): string {
    return this.#path("cluster", "pkcs11d", "client.toml");
  }

  get auditorConfig(): string {
    return this.#path("cluster", "auditor", "auditor.toml");
  }

  get operatorConfig(): string {
    return this.#path("cluster", "operator", "operator.toml");
  }

  get moduleEnv(): NodeJS.ProcessEnv {
    return { THSM_PKCS11_CONF: this.#moduleConfig };
  }

  pin(): Promise<string> {
    return readFile(this.#pinFile, "utf8").then((text) => text.trim());
  }

  dataOf(host: string): string {
    return this.#path("data", host);
  }

  service(name: string): Service {
    const service = this.#services.get(name);
    if (service === undefined) throw new RangeError(`there is no ${name}`);
    return service;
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
    const env = { THSM_CONFIG: this.clientConfig, THSM_PIN: await this.pin() };
    return await this.run([process.execPath, thsmProgram, ...parameters], env);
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
    const url = `http://${this.network.address(server)}:${this.#monitorPort}/${path}`;
    try {
      return await (await fetch(url, { signal: AbortSignal.timeout(2000) })).json();
    } catch {
      return undefined;
    }
  }

  /** Waits until every server has caught up with the others, and each stream and consumer has a leader. */
  async healthy(): Promise<void> {
    const isWell = async (name: string): Promise<boolean> => {
      const answer = (await this.#monitor(name, "healthz")) as { status?: string } | undefined;
      return answer?.status === "ok";
    };
    const areAllWell = async (): Promise<boolean> =>
      (await Promise.all(serverNames.map(isWell))).every(Boolean) &&
      (await this.leaders()).size >= this.#replicated;
    for (const deadline = Date.now() + 90_000; !(await areAllWell()); await sleep(250)) {
      if (Date.now() > deadline) throw new Error("the servers do not get healthy");
    }
  }

  /** Streams and consumers, each with the server that leads it. */
  async leaders(): Promise<ReadonlyMap<string, string>> {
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
          if (one.cluster?.leader) found.set(name, one.cluster.leader);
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

async function rewrite(file: string, changes: Readonly<Record<string, string>>): Promise<void> {
  let text = await readFile(file, "utf8");
  for (const [from, to] of Object.entries(changes)) text = text.replaceAll(from, to);
  await writeFile(file, text);
}
