/**
 * @module A development cluster with synthetic keys, whose nodes and daemon have their optional settings switched on. It
 * has a roster and an agent, but no archiving auditor, which would reject the synthetic history.
 */
import { existsSync } from "node:fs";
import { readdir, readFile, rm, stat, symlink, writeFile } from "node:fs/promises";
import { basename, dirname, join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parse, stringify } from "smol-toml";
import { bringUp, startNats } from "../../src/admin/dev/cluster.js";
import { currentMembers } from "../../src/admin/dev/layout.js";
import { asInstalled, findNatsServer } from "../../src/admin/dev/programs.js";
import { packageFolder } from "../../src/base/package.js";
import { developmentLimits } from "../../src/streams/layout/settings.js";
import { majorityOf } from "../../src/base/util/threshold.js";
import { withCheapPin } from "../../test/support/cheap-pin.js";
import { TestCluster, thsmProgram } from "../../test/support/dev-cluster.js";
import { reservePort } from "../../test/support/ports.js";
import { run } from "../../test/support/run.js";
import { until } from "../../test/support/until.js";
import { note } from "./command-line.js";
import { Application } from "./key-calls.js";
import {
  addKeys,
  dataDirOf,
  loggedEvents,
  modelOf,
  type KeyCounts,
  type Model,
} from "./past-keys.js";

export interface FillPlan extends KeyCounts {
  readonly parties: number;
}

/** What a kept directory holds. It is written last, so a directory without it is incomplete. */
interface Manifest extends FillPlan {
  readonly env: Readonly<Record<string, string>>;
}

const longestMs = 3_600_000;
const scrapeMs = 15_000;
/** A follower saves its snapshot at its next poll. */
const snapshotMs = 6000;
/** Twice what a key takes in THSM_KEY, because the end of the stream is a reserve. */
const bytesPerKeyAndNode = 9000;

const nodeSettings = { destroyDelayDays: 7, journalDays: 30 };
const daemonSettings = { refreshDays: 30, stayUnlocked: true, allowSha1: true, allowImport: true };

export class FilledCluster {
  readonly cluster: TestCluster = new TestCluster();
  readonly nodes: readonly string[];
  readonly #plan: FillPlan;
  readonly #metricsPorts: number[] = [];
  #scraping: NodeJS.Timeout | undefined;
  #scrapeFailure: unknown;

  constructor(plan: FillPlan) {
    this.#plan = plan;
    this.nodes = Array.from({ length: plan.parties }, (_, i) => `n${i + 1}`);
  }

  /** Fills the cluster, unless `kept` has it already. That directory outlives `close`. */
  async fill(kept?: string): Promise<void> {
    const { cluster } = this;
    const dir = kept === undefined ? cluster.dir : resolve(kept);
    const file = join(dir, "filled.json");
    if (kept !== undefined) await symlink(dir, cluster.dir);
    cluster.env["XDG_CACHE_HOME"] = join(dir, "cache");
    if (!existsSync(dir)) {
      const env = await this.#create(dir);
      await writeFile(file, JSON.stringify({ ...this.#plan, env }), { mode: 0o600 });
    }
    const { env, ...found } = JSON.parse(
      await readFile(file, "utf8").catch(() => "{}"),
    ) as Manifest;
    const { live, erased, parties } = this.#plan;
    if (found.live !== live || found.erased !== erased || found.parties !== parties) {
      const wanted = `--live ${live} --erased ${erased} --parties ${parties}`;
      throw new Error(`${dir} was not filled with ${wanted}: remove it, or choose another --dir`);
    }
    const module = join(packageFolder, "dist/module/libthsm-pkcs11.so");
    Object.assign(cluster.env, env, { THSM_PKCS11_MODULE: module });
  }

  async #create(dir: string): Promise<Manifest["env"]> {
    const { cluster, nodes } = this;
    const { live, erased, parties } = this.#plan;
    note(`filling a cluster with ${live} live and ${erased} erased keys`);
    const keys = developmentLimits.keys + (live + erased) * parties * bytesPerKeyAndNode;
    const options = {
      dir,
      parties,
      threshold: majorityOf(parties),
      token: "dns",
      port: await reservePort(),
      limits: { ...developmentLimits, keys },
      onStep() {},
      // The agent would suspend the client for exceeding its budget.
      agent: false,
      daemon: false,
    };
    const env = await withCheapPin(() => bringUp(options));
    Object.assign(cluster.env, env);
    const client = await cluster.client();
    let model: Model;
    try {
      const names = { label: "ffffffff", id: Buffer.alloc(4, 0xff) };
      const { keyId } = await client.generateKey({ token: "dns", algorithm: "p256", ...names });
      await this.#untilAllLog(keyId, "joint-confirmed");
      model = await modelOf(dir, nodes, keyId);
      await client.destroyKey(keyId);
      await this.#untilAllLog(keyId, "joint-erased");
    } finally {
      await client.close();
    }
    await Promise.all(nodes.map((node) => cluster.processes.stop(node)));
    await addKeys(dir, cluster.pin, model, this.#plan);
    return env;
  }

  /** Waits until each node's key log has this event of each node. */
  async #untilAllLog(keyId: string, type: string): Promise<void> {
    for (const node of this.nodes) {
      await until(`${node} has logged ${type}`, async () => {
        const { events } = await loggedEvents(dataDirOf(this.cluster.dir, node), keyId);
        return events.filter(({ event }) => event.type === type).length === this.nodes.length;
      });
    }
  }

  async startServer(): Promise<void> {
    const { dir, processes } = this.cluster;
    for (const node of this.nodes) await this.#configure(`nodes/${node}/node.toml`, nodeSettings);
    await this.#configure("client/pkcs11d.toml", daemonSettings);
    await startNats(dir, await currentMembers(dir), processes);
  }

  /** Starts all processes, and resolves when they have read THSM_KEY and saved their snapshots. */
  async start(): Promise<void> {
    const { cluster, nodes } = this;
    const { dir, processes } = cluster;
    await this.startServer();
    const agent = asInstalled(join(dirname(thsmProgram), "thsm-agent.js"));
    await processes.start({
      name: "agent",
      command: process.execPath,
      args: [...agent, "--config", join(dir, "nats", "agent.toml")],
      env: { ...cluster.env, THSM_NATS_SERVER: findNatsServer() },
    });
    await Promise.all(nodes.map((node) => this.restartNode(node)));
    await Promise.all([this.restartDaemon(), this.status()]);
    await sleep(snapshotMs);
  }

  async #configure(name: string, settings: object): Promise<void> {
    const [file, metrics] = [join(this.cluster.dir, name), await reservePort()];
    this.#metricsPorts.push(metrics);
    const before = parse(await readFile(file, "utf8"));
    await writeFile(file, stringify({ ...before, ...settings, metrics: `${metrics}` }));
  }

  /** Scrapes the metrics of the nodes and the daemon, as Prometheus would, until `stopScraping`. */
  scrape(): void {
    const scrapeOne = async (port: number): Promise<void> => {
      const response = await fetch(`http://127.0.0.1:${port}/metrics`);
      const text = await response.text();
      if (!response.ok) throw new Error(text);
    };
    const scrapeAll = (): void => {
      for (const port of this.#metricsPorts)
        scrapeOne(port).catch((error: unknown) => (this.#scrapeFailure ??= error));
    };
    scrapeAll();
    this.#scraping = setInterval(scrapeAll, scrapeMs).unref();
  }

  /** @throws if a scrape has failed */
  stopScraping(): void {
    clearInterval(this.#scraping);
    if (this.#scrapeFailure !== undefined)
      throw new Error("a scrape of the metrics failed", { cause: this.#scrapeFailure });
  }

  /** Returns the milliseconds from its start until it serves. */
  async restartNode(name: string): Promise<number> {
    const { cluster } = this;
    await cluster.processes.stop(name);
    const file = cluster.processes.logFile(name);
    const [{ size }, beganMs] = [await stat(file), performance.now()];
    await cluster.startNode(name);
    while (!(await readFile(file)).includes('"msg":"serving"', size)) {
      const isLate = performance.now() - beganMs > longestMs;
      if (isLate || (await cluster.processes.find(name)) === undefined)
        throw await cluster.processes.notStarted(name, `node ${name}`);
      await sleep(Math.max(20, (performance.now() - beganMs) / 50));
    }
    return performance.now() - beganMs;
  }

  /** Returns the milliseconds from its start until a new application has signed. */
  async restartDaemon(): Promise<number> {
    const { cluster } = this;
    await cluster.processes.stop("pkcs11d");
    const beganMs = performance.now();
    await cluster.startDaemon();
    for (;;) {
      const application = await Application.start(cluster);
      try {
        await application.call({ action: "sign" });
        return performance.now() - beganMs;
      } catch (error) {
        // Without a snapshot, the daemon may read THSM_KEY for longer than a call waits.
        const isWaiting = /CKR_DEVICE_ERROR|0x30\b/.test(String(error));
        if (!isWaiting || performance.now() - beganMs > longestMs) throw error;
        await cluster.pidOf("pkcs11d");
        note(
          `the daemon is not ready after ${((performance.now() - beganMs) / 1000).toFixed(0)} s`,
        );
        await sleep(5000);
      } finally {
        await application.stop();
      }
    }
  }

  /** Returns the milliseconds that `thsm status` takes. It warns of the missing archive. */
  status(): Promise<number> {
    return this.#time(["status"]);
  }

  /** Returns the milliseconds that a command takes without the snapshots of earlier commands. `config` is a relative path. */
  async firstRun(config: string, command: string): Promise<number> {
    const { dir } = this.cluster;
    for (const file of await readdir(`${dir}/`, { recursive: true }))
      if (/^(status|receipts)\..*\.snapshot$/.test(basename(file))) await rm(join(dir, file));
    return await this.command(config, [command]);
  }

  /** Returns the milliseconds that a command takes. */
  command(config: string, args: readonly string[]): Promise<number> {
    return this.#time(["--config", join(this.cluster.dir, config), ...args]);
  }

  async #time(args: readonly string[]): Promise<number> {
    const beganMs = performance.now();
    const options = { env: this.cluster.env, timeoutMs: longestMs };
    const { code, text } = await run(process.execPath, [thsmProgram, ...args], options);
    if (code !== 0 && code !== 3) throw new Error(`thsm ${args.join(" ")}: ${text.slice(-2000)}`);
    return performance.now() - beganMs;
  }

  async close(): Promise<void> {
    clearInterval(this.#scraping);
    await this.cluster.close();
  }
}
