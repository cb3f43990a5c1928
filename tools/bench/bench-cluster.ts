/**
 * @module The cluster that the manual recommends, on this machine's loopback interface: three NATS servers with TLS,
 * syncs and agents, 3 of 5 nodes, an archiving auditor and the PKCS#11 daemon.
 */
import { execFile, type ChildProcess } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { rename, writeFile } from "node:fs/promises";
import { availableParallelism, cpus, tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { openLive } from "../../src/audit/index.js";
import { findNatsServer } from "../../src/admin/dev/programs.js";
import type { Build } from "../faults/build.js";
import { daemonName, FaultCluster } from "../faults/cluster.js";
import { agentNames, auditorHost, clientHost, serverNames } from "../faults/hosts.js";
import { loopback } from "../faults/network.js";
import { nodeVersionOf } from "./builds.js";
import { note } from "./command-line.js";
import { perSignature } from "./long-run.js";
import { usageOf, type KindAndPid, type KindUsage } from "./usage.js";

export const processKinds: readonly string[] = ["NATS", "agents", "nodes", "daemon", "auditor"];

/** What the streams must have room for. */
export interface Room {
  readonly signatures: number;
  readonly keyBytes?: number;
}

type Live = Awaited<ReturnType<typeof openLive>>;

const minStorage = 8 * 2 ** 30;
/** Twice the bytes, because the streams do not fill evenly. */
const storagePerSignature = 2 * (perSignature.requests + perSignature.shares + perSignature.audit);

// The default action of these signals would skip the handlers of "exit".
process.once("SIGINT", () => process.exit(130));
process.once("SIGTERM", () => process.exit(143));

export class BenchCluster {
  readonly hosts: FaultCluster;
  /** An auditor's connection. */
  readonly live: Live;
  /** Has a folder for each host's configuration. */
  readonly dir: string;
  readonly module: string;
  /** For applications and commands on the client's host. */
  readonly env: NodeJS.ProcessEnv;
  readonly #build: Build;
  readonly #root: string;
  readonly #adopted = new Set<ChildProcess>();

  private constructor(build: Build, root: string, hosts: FaultCluster, live: Live) {
    this.#build = build;
    this.#root = root;
    this.hosts = hosts;
    this.live = live;
    this.dir = this.path("cluster");
    this.module = join(build.folder, "dist/module/libthsm-pkcs11.so");
    this.env = {
      ...process.env,
      ...hosts.moduleEnv,
      THSM_CONFIG: hosts.clientConfig,
      THSM_PIN: readPin(root),
      XDG_CACHE_HOME: this.path("cache", clientHost),
    };
    process.prependOnceListener("exit", () => {
      this.#killAdopted();
      for (const { pid } of hosts.services) if (pid !== undefined) process.kill(pid, "SIGKILL");
    });
  }

  /** Installs a cluster in `dir`, unless that has the files from `save`. `close` removes the directory. */
  static async start(
    build: Build,
    { signatures, keyBytes = 0 }: Room,
    dir: string = temporaryDir(),
  ): Promise<BenchCluster> {
    note(`starting the cluster of ${build.folder}`);
    const options = {
      dir,
      network: loopback(),
      natsServer: findNatsServer(),
      storage: Math.max(minStorage, signatures * storagePerSignature) + keyBytes,
      archiveSeconds: 3600,
      agents: keyBytes > 0 ? { keyStorage: keyBytes } : {},
    };
    const hosts = existsSync(join(dir, "cluster"))
      ? await FaultCluster.resume(options, build)
      : await FaultCluster.start(options, build);
    await hosts.startMembers();
    await hosts.startArchiving();
    await writeFile(join(dir, "cluster", clientHost, "pin"), readPin(dir), { mode: 0o600 });
    return new BenchCluster(build, dir, hosts, await openLive(hosts.auditorConfig));
  }

  /** A path that is removed with the cluster. */
  path(...names: string[]): string {
    return join(this.#root, ...names);
  }

  /** Ends the process with the cluster at the latest. */
  adopt<T extends ChildProcess>(child: T): T {
    this.#adopted.add(child);
    child.once("exit", () => this.#adopted.delete(child));
    return child;
  }

  /** Runs the build's `thsm` without a timeout, and returns its output. */
  async thsm(...words: string[]): Promise<string> {
    const [node, ...parameters] = this.hosts.thsmCommand(...words);
    const running = promisify(execFile)(node, parameters, { env: this.env, maxBuffer: Infinity });
    this.adopt(running.child);
    const { stdout } = await running.catch((error: Error & { stdout: string }) => {
      throw new Error(`${error.message}${error.stdout}`);
    });
    return stdout;
  }

  get serverPids(): number[] {
    return serverNames.flatMap((name) => this.hosts.service(name).pid ?? []);
  }

  /** `others` adds processes outside the cluster. @throws if a service has crashed, which resets its CPU time */
  async usage(others: Readonly<Record<string, number | undefined>> = {}): Promise<KindUsage> {
    const { services } = this.hosts;
    const crashed = services.find(({ exits }) => exits > 0);
    if (crashed !== undefined)
      throw new Error(`${crashed.name} has exited: ${(await crashed.log()).slice(-2000)}`);
    const own = services.map(({ name, pid }): KindAndPid => [kindOf(name), pid]);
    return await usageOf([...own, ...Object.entries(others)]);
  }

  /** The heading of a benchmark's results. */
  async describe(): Promise<string> {
    const machine = `${availableParallelism()} cores of ${cpus()[0]?.model}`;
    const versions = `Node.js ${await nodeVersionOf(this.#build)}, nats-server ${this.live.connection.info?.version}`;
    return `${machine}, ${versions}\nThree NATS servers with TLS and syncs, 3 of 5 nodes, an archiving auditor`;
  }

  /** Ends the cluster's processes, and keeps its files. */
  async down(): Promise<void> {
    await this.live.connection.close();
    await Promise.all(this.hosts.services.map((service) => service.kill()));
  }

  /** Stops the cluster in good order, and moves its files. They work again only at their present path. */
  async save(target: string): Promise<void> {
    this.#killAdopted();
    await this.live.connection.close();
    // The members end before their servers.
    for (const service of this.hosts.services.toReversed()) await service.stop();
    for (const name of ["log", "socket"]) remove(this.path(name));
    await rename(this.#root, target);
  }

  async close(): Promise<void> {
    this.#killAdopted();
    await this.down();
    remove(this.#root);
  }

  #killAdopted(): void {
    for (const child of this.#adopted) child.kill("SIGKILL");
  }
}

function kindOf(service: string): string {
  if (serverNames.includes(service)) return "NATS";
  if (agentNames.includes(service)) return "agents";
  if (service === auditorHost) return "auditor";
  return service === daemonName ? "daemon" : "nodes";
}

/** A new directory, which is removed when this process exits. */
export function temporaryDir(): string {
  const dir = mkdtempSync(join(tmpdir(), "thsm-b-"));
  removeAtExit(dir);
  return dir;
}

export function removeAtExit(dir: string): void {
  process.once("exit", () => remove(dir));
}

function remove(dir: string): void {
  rmSync(dir, { recursive: true, force: true, maxRetries: 5 });
}

/** Each build's installer chooses its own PIN. */
function readPin(dir: string): string {
  return readFileSync(join(dir, "pin"), "utf8").trim();
}
