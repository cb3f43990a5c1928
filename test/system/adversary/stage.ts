/**
 * @module A cluster in which somebody dies at a chosen step of a key's life: a dealer in a process of its own, and a watcher
 * who sees each message go by.
 */
import { fork, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { readdirSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { jetstreamManager } from "@nats-io/jetstream";
import type { NatsConnection } from "nats";
import type { HsmClient } from "../../../src/client/index.js";
import { readCluster, type Cluster } from "../../../src/identity/cluster.js";
import { silentLogger } from "../../../src/base/log.js";
import { connectNats } from "../../../src/streams/connection/connection.js";
import type { KeyRecord } from "../../../src/keys/key-record.js";
import { KeyTracker } from "../../../src/keys/key-tracker.js";
import { StreamReader } from "../../../src/streams/access/read.js";
import { allKeys, streamNames } from "../../../src/streams/wire/subjects.js";
import { TestCluster, type ClusterOptions } from "../../support/dev-cluster.js";
import type { FromDealer, ToDealer } from "./dealer.js";
import { copies, sightOf, type Crash } from "./key-points.js";
import { testProgram } from "../../support/test-programs.js";

/** What has come of a crash that is wanted. */
export interface Struck {
  isDead: boolean;
  /** The key that it is about, once that is known. */
  key?: string;
}

function killNow(pid: number): void {
  process.kill(pid, "SIGKILL");
}

async function prepare(cluster: TestCluster, enrollmentMs: number): Promise<void> {
  // Nobody but its node may see a sealed share go by; here the watcher must.
  const conf = join(cluster.dir, "nats/server.conf");
  const text = await readFile(conf, "utf8");
  const [deals, stored] = ['"thsm.v1.deal.>"', '"thsm.v1.stored.>"'];
  const exported = `{ stream: ${stored}, accounts: [AUDIT, AUDITORS] }`;
  const imported = `AUDITORS {\n    imports: [`;
  const open = text
    .replaceAll(deals, '"thsm.v1.nothing"')
    .replace(exported, `${exported}\n      { stream: ${deals}, accounts: [AUDITORS] }`)
    .replace('"$JS.API.STREAM.CREATE.THSM_REQ"', '$&\n"$JS.API.STREAM.UPDATE.*"')
    .replace(imported, `$&\n      { stream: { account: THSM, subject: ${deals} } }`);
  if (open.split(deals).length !== 3) throw new Error("server.conf is another one");
  await writeFile(conf, open);
  const client = join(cluster.dir, "client/client.toml");
  await writeFile(client, `${await readFile(client, "utf8")}\nenrollmentMs = ${enrollmentMs}\n`);
}

async function copyStoredMessages(cluster: TestCluster): Promise<void> {
  const { servers } = await readCluster(join(cluster.dir, "provisioner/cluster.toml"));
  const loginFile = join(cluster.dir, "provisioner/login.nk");
  const connection = await connectNats({
    servers,
    name: "provisioner",
    loginFile,
    log: silentLogger,
  });
  const { streams } = await jetstreamManager(connection, { checkAPI: false });
  for (const kind of ["key", "req"]) {
    const republish = { src: `thsm.v1.${kind}.>`, dest: `${copies}${kind}.>` };
    await streams.update(`THSM_${kind.toUpperCase()}`, { republish });
  }
  await connection.close();
}

export class Stage {
  readonly cluster: TestCluster;
  readonly #members: Cluster;
  /** An auditor's connection, which sees sealed shares too. */
  readonly auditor: NatsConnection;
  readonly #reader: StreamReader;
  /** THSM_KEY up to this number. */
  #lives: KeyTracker;
  #applied = 0;
  #dealer: ChildProcess | undefined;
  /** The same client in this process, which signs while the dealer is busy or dead. */
  #signer: HsmClient | undefined;
  /** Called with everything that the bus shows. */
  #onSight: (subject: string, payload: Uint8Array) => void = () => undefined;

  private constructor(cluster: TestCluster, members: Cluster, auditor: NatsConnection) {
    this.cluster = cluster;
    this.#members = members;
    this.auditor = auditor;
    this.#reader = new StreamReader(auditor);
    this.#lives = new KeyTracker(members);
  }

  /** A dead dealer's proposal expires after 1.5 times `enrollmentMs`, and its scenario waits for that. */
  static async set(options: ClusterOptions, enrollmentMs = 10_000): Promise<Stage> {
    const cluster = await TestCluster.start({
      ...options,
      daemon: false,
      agent: false,
      prepare: (fresh) => prepare(fresh, enrollmentMs),
    });
    await copyStoredMessages(cluster);
    const members = await readCluster(join(cluster.dir, "auditor/cluster.toml"));
    const auditor = await connectNats({
      servers: members.servers,
      name: "auditor",
      loginFile: join(cluster.dir, "auditor/login.nk"),
      log: silentLogger,
      timeoutMs: 30_000,
    });
    const stage = new Stage(cluster, members, auditor);
    auditor.subscribe("thsm.v1.>", {
      callback: (_error, { subject, data }) => {
        // Members test their permissions with empty messages, which are no step of any operation.
        if (!subject.endsWith(".probe")) stage.#onSight(subject, data);
      },
    });
    await auditor.flush();
    await stage.#startDealer();
    return stage;
  }

  async close(): Promise<void> {
    await this.#signer?.close();
    await this.auditor.close();
    await this.cluster.close();
  }

  async #startDealer(): Promise<void> {
    const file = testProgram("dealer");
    this.#dealer = this.cluster.adopt(
      fork(file, { env: this.cluster.env, execArgv: [], stdio: "inherit" }),
    );
    await once(this.#dealer, "message");
  }

  /** Signs a SHA-256 digest within the client's default deadline, whatever the dealer is doing. */
  async sign(keyId: string, data: Uint8Array): Promise<void> {
    this.#signer ??= await this.cluster.client();
    const session = await this.#signer.openSession("dns", "crash");
    await session.sign({ keyId, encoding: "pkcs1v15", hash: "sha256", data });
    await session.close();
  }

  /** A key without any accident. */
  async generateKey(): Promise<string> {
    const made = await this.ask({ op: "deal" });
    if (made?.key === undefined) throw new Error(`no key was made: ${made?.error}`);
    return made.key;
  }

  /** Undefined when the dealer has died over it. */
  async ask(order: ToDealer): Promise<FromDealer | undefined> {
    const dealer = this.#dealer;
    if (dealer === undefined) return undefined;
    const over = new AbortController();
    const { signal } = over;
    dealer.send(order, () => undefined);
    const answer = once(dealer, "message", { signal }).then(([said]) => said as FromDealer);
    const end = once(dealer, "exit", { signal }).then(() => undefined);
    try {
      return await Promise.race([answer, end]);
    } finally {
      answer.catch(() => undefined);
      end.catch(() => undefined);
      over.abort();
    }
  }

  /** Kills the victim as soon as the point is seen, or strikes it otherwise. `known`: the key, when it is there already. */
  async arm(
    crash: Crash,
    known?: string,
    strike: (pid: number) => void = killNow,
  ): Promise<Struck> {
    const { victim } = crash;
    const pid = victim === "dealer" ? this.#dealer?.pid : await this.cluster.processes.find(victim);
    if (pid === undefined) throw new Error(`${victim} does not run`);
    // What is still on its way to the watcher belongs to the time before.
    await this.#reader.state(streamNames.keys);
    const so: Struck = known === undefined ? { isDead: false } : { isDead: false, key: known };
    let count = 0;
    this.#onSight = (subject, payload) => {
      const sight = sightOf(subject, payload);
      if (sight === undefined) return;
      if (sight.event === "proposed") so.key ??= sight.key;
      if (sight.key !== so.key || sight.event !== crash.event || sight.stage !== crash.stage)
        return;
      count += 1;
      if (count !== crash.count || so.isDead) return;
      strike(pid);
      so.isDead = true;
    };
    return so;
  }

  async revive(victim: string): Promise<void> {
    if (victim === "dealer") await this.#startDealer();
    else if (victim === "nats") {
      await this.cluster.kill("nats");
      await this.cluster.up();
      // A server that was killed may have lost its newest messages.
      this.#lives = new KeyTracker(this.#members);
      this.#applied = 0;
    } else {
      await this.cluster.kill(victim);
      await this.cluster.startNode(victim);
    }
  }

  async recordOf(key: string): Promise<KeyRecord | undefined> {
    const last = await this.#reader.lastSeq(streamNames.keys, allKeys);
    for await (const entry of this.#reader.replay(streamNames.keys, this.#applied + 1, last)) {
      this.#applied = entry.seq;
      if ("message" in entry) this.#lives.apply(entry.message);
    }
    return this.#lives.get(key);
  }

  /** For a failure's report: whether each process runs, and what it logged last. */
  logEnds(names: readonly string[]): Promise<string[]> {
    const { processes } = this.cluster;
    return Promise.all(
      names.map(async (name) => {
        const state = (await processes.find(name)) === undefined ? "has exited" : "runs";
        return `${name} ${state}:\n${await processes.logEnd(name)}`;
      }),
    );
  }

  /** Whatever a node has in its data directory. */
  filesOf(node: string): string[] {
    const data = join(this.cluster.dir, "nodes", node, "data");
    return readdirSync(data, { recursive: true }).map(String);
  }
}
