/**
 * @module A whole development cluster in a directory of its own, driven the way that its operator
 * drives it. Gone, with all its processes, when the test is.
 */
import { readFileSync, readdirSync } from "node:fs";
import { readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import {
  bringUp,
  killNode,
  startDaemon,
  startOneNode,
  takeDown,
  type DevEnvironment,
} from "../../src/admin/dev/cluster.js";
import { Processes } from "../../src/admin/dev/processes.js";
import { connect, type HsmClient, type KeyInfo } from "../../src/client/index.js";
import { readIdentityFile } from "../../src/identity/identity-file.js";
import type { Logger } from "../../src/base/log.js";
import type { StreamLimits } from "../../src/streams/layout/settings.js";
import { withCheapPin } from "./cheap-pin.js";
import { evidenceLogger } from "./evidence.js";
import { reservePort } from "./ports.js";
import type { Outcome } from "./run.js";
import { TestBed } from "./test-bed.js";

const programs = fileURLToPath(new URL("../../programs", import.meta.url));
export { thsmProgram } from "./commands.js";
export const nodeProgram: string = join(programs, "thsm-node.js");

/** In the environment of all that a test starts, so that nothing of it can be overlooked. */
const mark = "THSM_E2E";

export interface ClusterOptions {
  readonly parties?: number;
  readonly threshold?: number;
  /** The public files of the custodians in `[keys]`. */
  readonly custodians?: readonly string[];
  /** Default: none. */
  readonly destroyDelayDays?: number;
  /** For a longer history than the usual sizes hold. */
  readonly limits?: StreamLimits;
  /** Edits the cluster's files before the first start, which saves a restart. */
  readonly prepare?: (cluster: TestCluster) => Promise<unknown>;
  /** False for tests that do not use PKCS#11: `up` then leaves the daemon out. */
  readonly daemon?: boolean;
  /** False for tests whose NATS administrator edits server.conf, which the agent would undo. Nothing is archived then. */
  readonly agent?: boolean;
  /** False for tests of the recovery passphrase, which programs open only at the product's scrypt cost. */
  readonly cheapPin?: boolean;
  /** Replaces the generated PIN of a development cluster. */
  readonly pin?: string;
}

async function changePin(dir: string, pin: string): Promise<void> {
  const file = join(dir, "client", "pin");
  const identity = await readIdentityFile(join(dir, "client", "identity.json"));
  await identity.changePin((await readFile(file, "utf8")).trim(), pin);
  await writeFile(file, `${pin}\n`);
}

// Its processes are detached, so only the handlers of "exit" end them. Mocha sends SIGTERM after SIGINT.
process.once("SIGTERM", () => process.exit(143));
// Of a bench: nobody else listens.
if (process.listenerCount("SIGINT") === 0) process.once("SIGINT", () => process.exit(130));

export class TestCluster extends TestBed {
  readonly dir: string = this.path("c");
  readonly processes: Processes = new Processes(this.dir);
  readonly #options: ClusterOptions;
  readonly #scratch: string[] = [];

  constructor(options: ClusterOptions = {}) {
    super();
    this.#options = options;
    this.env[mark] = this.root;
  }

  static async start(options: ClusterOptions = {}): Promise<TestCluster> {
    const cluster = new TestCluster(options);
    try {
      await cluster.up();
      return cluster;
    } catch (error) {
      await cluster.close();
      throw error;
    }
  }

  /** Starts what does not run. */
  async up(): Promise<void> {
    const {
      parties = 5,
      threshold = 3,
      limits,
      prepare,
      custodians,
      daemon = true,
      agent = true,
      cheapPin = true,
    } = this.#options;
    const sizes = limits === undefined ? {} : { limits };
    // `bringUp` hands its own environment on.
    process.env[mark] = this.root;
    const onStep = (): void => {};
    const options = {
      dir: this.dir,
      parties,
      threshold,
      token: "dns",
      destroyDelayDays: this.#options.destroyDelayDays ?? 0,
      keys: { ...(custodians && { custodians }) },
      onStep,
      onCreated: async () => {
        if (this.#options.pin !== undefined) await changePin(this.dir, this.#options.pin);
        await prepare?.(this);
      },
      daemon,
      agent,
      port: await reservePort(),
      ...sizes,
    };
    const start = (): Promise<DevEnvironment> => bringUp(options);
    Object.assign(this.env, await (cheapPin ? withCheapPin(start) : start()));
  }

  async down(): Promise<void> {
    await takeDown(this.dir);
  }

  /** SIGKILL, as a crash. */
  async kill(name: string): Promise<void> {
    if (/^n\d+$/.test(name)) await killNode(this.dir, name);
    else await this.processes.kill(name);
  }

  async startNode(name: string): Promise<void> {
    process.env[mark] = this.root;
    await startOneNode(this.dir, name);
  }

  async startDaemon(): Promise<void> {
    process.env[mark] = this.root;
    await startDaemon(this.dir);
  }

  /** The processes of another directory below the root: ended with this cluster. */
  scratch(name: string): Processes {
    this.#scratch.push(this.path(name));
    return new Processes(this.path(name));
  }

  get pin(): string {
    return this.env["THSM_PIN"] ?? "";
  }

  get module(): string {
    return this.env["THSM_PKCS11_MODULE"] ?? "";
  }

  /** To send it a signal: without one of its own, that would go to the tests themselves. */
  async pidOf(name: string): Promise<number> {
    const pid = await this.processes.find(name);
    if (pid === undefined) throw new Error(`${name} does not run`);
    return pid;
  }

  log(name: string): Promise<string> {
    return readFile(this.processes.logFile(name), "utf8");
  }

  /** pkcs11-tool, logged in. */
  pkcs11Tool(...parameters: string[]): Promise<Outcome> {
    const login = ["--token-label", "dns", "--login", "--pin", this.pin];
    return this.run("pkcs11-tool", "--module", this.module, ...login, ...parameters);
  }

  /** p11tool, logged in. */
  p11tool(...parameters: string[]): Promise<Outcome> {
    const login = ["--provider", this.module, "--login", "--set-pin", this.pin];
    return this.run("p11tool", "--batch", ...login, ...parameters);
  }

  /** The client's library, in this process and unlocked. */
  async client(log: Logger = evidenceLogger("client")): Promise<HsmClient> {
    const client = await connect({ configFile: this.env["THSM_CONFIG"] ?? "", log });
    (await client.unlock(this.pin)).fill(0);
    return client;
  }

  /** A new key, made by a client of its own. */
  async makeKey(label: string, modulusBits: number): Promise<KeyInfo> {
    const client = await this.client();
    try {
      return await client.generateKey({ token: "dns", label, modulusBits });
    } finally {
      await client.close();
    }
  }

  /** Processes of this test that are still there, as `pid program`. */
  async survivors(): Promise<string[]> {
    const pids = (await readdir("/proc")).filter((name) => /^\d+$/.test(name));
    const found = await Promise.all(pids.map((pid) => this.#describe(pid)));
    return found.flatMap((one) => one ?? []);
  }

  override abandon(): void {
    delete process.env[mark];
    for (const dir of [this.dir, ...this.#scratch]) killRecorded(join(dir, "run"));
    super.abandon();
  }

  protected override async endAll(): Promise<void> {
    await super.endAll();
    for (const dir of [this.dir, ...this.#scratch]) await takeDown(dir);
    // What a killed program started may need a moment to see that it is alone.
    for (let tries = 0; tries < 100 && (await this.survivors()).length > 0; tries++) {
      await sleep(100);
    }
    const left = await this.survivors();
    if (left.length > 0) throw new Error(`still running: ${left.join(", ")}`);
  }

  async #describe(pid: string): Promise<string | undefined> {
    if (Number(pid) === process.pid) return undefined;
    // Our programs show their environment to root only.
    const environment = await readFile(`/proc/${pid}/environ`, "utf8").catch(() => "");
    const command = await readFile(`/proc/${pid}/cmdline`, "utf8").catch(() => "");
    const isOurs = environment.split("\0").includes(`${mark}=${this.root}`);
    if (!isOurs && !command.includes(this.root)) return undefined;
    return command === "" ? undefined : `${pid} ${command.replaceAll("\0", " ")}`;
  }
}

/** Each process leads a group, which includes what it supervises. */
function killRecorded(records: string): void {
  for (const name of namesIn(records)) {
    const { pid, startTime } = JSON.parse(readFileSync(join(records, name), "utf8")) as {
      pid: number;
      startTime: string;
    };
    if (startTimeOf(pid) === startTime) process.kill(-pid, "SIGKILL");
  }
}

function namesIn(directory: string): string[] {
  try {
    return readdirSync(directory);
  } catch {
    return [];
  }
}

function startTimeOf(pid: number): string | undefined {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
    return stat.slice(stat.lastIndexOf(")") + 2).split(" ")[19];
  } catch {
    return undefined;
  }
}
