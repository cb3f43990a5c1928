/**
 * @module A 2-of-3 cluster that uses every feature which keeps a file, with a stand-in for systemd and for administrators who
 * run the command that their host prints.
 */
import { cp, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { statementId } from "../../../src/keys/ceremony/statement-text.js";
import { setValues } from "../../../src/admin/join/set-value.js";
import { auditorConfigOf } from "../../../src/admin/dev/cluster.js";
import { currentMembers } from "../../../src/admin/dev/layout.js";
import { readAgentConfig } from "../../../src/deployment/agent-config.js";
import { serverConfOf } from "../../../src/deployment/server-conf.js";
import { findNatsServer } from "../../../src/admin/dev/programs.js";
import type { HsmClient, KeyInfo } from "../../../src/client/index.js";
import { proposalHash } from "../../../src/identity/roster-change.js";
import { parseBundle } from "../../../src/deployment/bundle.js";
import { createIdentity } from "../../../src/cli/enroll.js";
import { moveIdentity } from "../../../src/admin/seal/move-identity.js";
import { Conversion, fetchSealingKey } from "../../../src/node/index.js";
import { packageFolder } from "../../../src/base/package.js";
import { type TestCluster, thsmProgram } from "../../support/dev-cluster.js";
import { eventually } from "../../support/eventually.js";
import { configOf } from "../../support/new-nodes.js";
import { run } from "../../support/run.js";
import { until } from "../../support/until.js";
import {
  ann,
  approved,
  ceremonyFor,
  guardKey,
  holdCeremony,
  signRrset,
  type Ceremony,
} from "../guards/guarded-key.js";
import { AdminConsole } from "../../support/console.js";

export const nodes: readonly string[] = ["n1", "n2", "n3"];
/** Host → its folder. The agent shares its host with the NATS server. */
export const folders: Readonly<Record<string, string>> = {
  ...Object.fromEntries(nodes.map((node) => [node, join("nodes", node)])),
  pkcs11d: "client",
  agent: "nats",
  archive: "auditor",
};
const services = ["nats", "agent", ...nodes, "pkcs11d"];
/** A signature that takes longer is tried again, as Knot does. */
const signingMs = 10_000;

/** Sets what `thsm cluster new` sets: NATS syncs every message, erasures have a delay, and the nodes' vaults have their identities. Checkpoints come every second. */
export async function asInProduction({ dir }: TestCluster): Promise<void> {
  const agent = join(dir, "nats/agent.toml");
  const settings = (await readFile(agent, "utf8")).replace(/^syncAlways.*\n/m, "");
  await writeFile(agent, `syncAlways = true\n${settings}`);
  // A running server cannot change that setting.
  const conf = await serverConfOf(
    join(dir, "nats"),
    await readAgentConfig(agent),
    await currentMembers(dir),
  );
  await writeFile(join(dir, "nats/server.conf"), conf.text);
  for (const node of nodes) {
    const config = join(dir, "nodes", node, "node.toml");
    await setValues(config, { checkpointSeconds: 1, destroyDelayDays: 7 });
    // As thsm join does it for a new node.
    const conversion = await Conversion.create(join(dir, "nodes", node, "data"));
    await conversion.unlock({ fetch: fetchSealingKey });
    await moveIdentity(
      config,
      conversion,
      (await currentMembers(dir)).find("node", node)!.identity.text,
    );
  }
}

/** Runs the packaged unit's `ExecStartPre` on this file. */
async function mayStartServer(conf: string): Promise<boolean> {
  const unit = await readFile(join(packageFolder, "packaging/systemd/thsm-nats.service"), "utf8");
  const [, command] = /^ExecStartPre=(.*) \/etc\/nats\/server\.conf$/m.exec(unit)!;
  return (await run("sh", ["-c", `${command} "$0"`, conf])).code === 0;
}

export class Site {
  readonly cluster: TestCluster;
  /** The commands that the hosts have asked for since the last accident, as `host command`. */
  readonly commands: string[] = [];
  /** One key that two nodes sign, and two that need every node. */
  keys!: { spare: KeyInfo; limited: KeyInfo; guarded: KeyInfo };
  /** The id of a statement of the guarded key. */
  vetoed!: string;
  #ceremony!: Ceremony;
  /** How much of each log lies before the last accident, or was answered with a command. */
  readonly #read = new Map<string, number>();
  /** The processes that the last accident has killed. */
  #crashed: readonly string[] = [];
  #client: HsmClient | undefined;

  constructor(cluster: TestCluster) {
    this.cluster = cluster;
  }

  /** `early` receives a copy of all hosts from before the guard, the veto and the newest rosters. */
  async furnish(early: string): Promise<void> {
    const { cluster } = this;
    const client = await this.client();
    const generate = (label: string, more: object): Promise<KeyInfo> =>
      client.generateKey({ token: "dns", label, algorithm: "p256", ...more });
    const spare = await generate("spare", { algorithm: "ed25519" });
    const policy = { rate: { signatures: 100_000, perSeconds: 60 } };
    const limited = await generate("limited", { policy, isUndestroyable: true, id: Buffer.of(1) });
    const locked = await generate("guarded", { locked: true });
    await this.signWith(limited);
    await this.copyTo(early);
    const guarded = await guardKey(cluster, client, locked);
    this.keys = { spare, limited, guarded };
    this.#ceremony = await holdCeremony(client, guarded);
    const { text } = ceremonyFor(guarded);
    this.vetoed = statementId(text);
    await client.submitStatement(approved(text));
    await client.vetoStatement({ text, veto: ann.sign(text, "thsm-veto") }, { waitMs: 120_000 });
    for (const name of ["second", "third"]) await this.#addOperator(name);
    await this.heal();
    await cluster.thsmJson("status").catch(() => undefined);
  }

  async client(): Promise<HsmClient> {
    return (this.#client ??= await this.cluster.client());
  }

  async closeClient(): Promise<void> {
    await this.#client?.close();
    this.#client = undefined;
  }

  folderOf(host: string): string {
    return join(this.cluster.dir, folders[host]!);
  }

  /** The nodes are frozen meanwhile, so that each copy shows one instant. */
  async copyTo(target: string): Promise<void> {
    const pids = await Promise.all(services.slice(1).map((name) => this.cluster.pidOf(name)));
    for (const pid of pids) process.kill(pid, "SIGSTOP");
    try {
      for (const folder of Object.values(folders)) {
        await cp(join(this.cluster.dir, folder), join(target, folder), {
          recursive: true,
          filter: (path) => !path.endsWith("/nats/store") && !path.endsWith(".tmp"),
        });
      }
    } finally {
      for (const pid of pids) process.kill(pid, "SIGCONT");
    }
  }

  /** Kills the hosts' processes. What they log from now on belongs to the next accident. */
  async crash(hosts: readonly string[]): Promise<void> {
    const names = hosts.flatMap((host) => (host === "agent" ? [host, "nats"] : host));
    // This client shares its files with the daemon.
    if (hosts.includes("pkcs11d")) await this.closeClient();
    for (const name of names) await this.cluster.processes.kill(name);
    this.commands.length = 0;
    this.#crashed = names;
    for (const name of services) this.#read.set(name, (await this.cluster.log(name)).length);
  }

  async logged(name: string): Promise<string> {
    return (await this.cluster.log(name)).slice(this.#read.get(name) ?? 0);
  }

  /** As `Restart=always`. */
  async restartExited(): Promise<void> {
    const { cluster } = this;
    const start = (name: string, command: string, ...args: string[]): Promise<unknown> =>
      cluster.processes.start({ name, command, args, env: cluster.env });
    const nats = this.folderOf("agent");
    for (const name of services) {
      if ((await cluster.processes.find(name)) !== undefined) continue;
      const program = (file: string, ...args: string[]): Promise<unknown> =>
        start(name, process.execPath, join(thsmProgram, "..", file), ...args);
      if (name === "nats") {
        const conf = join(nats, "server.conf");
        // A server whose file the agent has not rewritten yet may exit before `start` has seen it.
        if (await mayStartServer(conf))
          await start(name, findNatsServer(), "-c", conf).catch(() => undefined);
      } else if (name === "agent")
        await program("thsm-agent.js", "--config", join(nats, "agent.toml"));
      else if (name === "pkcs11d")
        await program("thsm-pkcs11d.js", "--config", join(this.folderOf(name), "pkcs11d.toml"));
      else await program("thsm-node.js", "--config", configOf(cluster, name));
    }
  }

  /** The auditor has no service, and runs once. */
  async untilStartedOrExited(host: string): Promise<void> {
    if (host === "archive") return void (await this.archive());
    await until(`${host} has started or exited`, async () => {
      if ((await this.cluster.processes.find(host)) === undefined) return true;
      return /"event":"(serving|listening|server-configured)"|"level":[45]0/.test(
        await this.logged(host),
      );
    });
  }

  /** Restarts what exits, and obeys the hosts, until every key signs and every host does its job. */
  async heal(): Promise<void> {
    const { spare, limited, guarded } = this.keys;
    const jobs = {
      "the keys sign": async () => {
        const client = await this.client();
        await Promise.all([this.signWith(spare), this.signWith(limited)]);
        await signRrset(client, guarded, this.#ceremony.data, signingMs);
      },
      "the daemon signs": () => this.signThroughDaemon(),
    };
    for (const [what, job] of Object.entries(jobs)) await this.#supervised(what, job);
    // A node may sign with every key, and still wait for its administrator.
    await this.#obey();
  }

  /** Signs with the key that needs only two nodes, without any help for the third. */
  async signWithSpare(): Promise<void> {
    await this.signWith(this.keys.spare, 120_000);
  }

  async signThroughDaemon(): Promise<void> {
    const input = this.cluster.path("digest");
    await writeFile(input, Buffer.alloc(32, 1));
    const flags = ["--sign", "--mechanism", "ECDSA", "--id", "01", "-i", input, "-o", "/dev/null"];
    const { code, text } = await this.cluster.pkcs11Tool(...flags);
    expect(code, text).to.equal(0);
  }

  archive(): ReturnType<TestCluster["thsm"]> {
    const config = auditorConfigOf(this.cluster.dir);
    return this.cluster.thsmAtOnce("audit", "archive", "--now", "--jobs", "1", "--as", config);
  }

  /** The administrator of `node` calls that of `witness`. */
  async confirm(node: string, witness: string): Promise<void> {
    const confirm = <T>(at: string, ...flags: string[]): Promise<T> =>
      this.cluster.thsmJson<T>("node", "confirm", "--config", configOf(this.cluster, at), ...flags);
    const { code } = await confirm<{ code: string }>(witness);
    await confirm(node, "--code", code);
  }

  async #supervised(what: string, job: () => Promise<void>): Promise<void> {
    let failure: unknown;
    const works = async (): Promise<boolean> => {
      await this.restartExited();
      if (!(await this.#isSettled())) return false;
      await this.#obey();
      return await job().then(
        () => true,
        (error: unknown) => ((failure = error), false),
      );
    };
    await until(what, works, 180_000).catch(async (error: unknown) => {
      const { processes } = this.cluster;
      const ends = await Promise.all(services.map((name) => processes.logEnd(name)));
      // The gate prints only the first lines of a failure. `error` is the timeout, or that of a command.
      const summary = [
        `${what}: ${String(error)}`,
        `last attempt: ${String(failure)}; commands: ${this.commands.join(", ")}`,
        ...nodes.map((node) => `${node}: ${ends[services.indexOf(node)]}`),
      ].map((text) => text.replaceAll("\n", " | "));
      expect.fail([...summary, ...ends].join("\n"));
    });
  }

  /** Whether each node serves, or has said why it does not. */
  async #isSettled(): Promise<boolean> {
    for (const node of nodes) {
      // A run from before the accident shows nothing about the present files.
      const log = await (this.#crashed.includes(node) ? this.logged(node) : this.cluster.log(node));
      const lastRun = log.split('"event":"starting"').slice(-2).join();
      if (!/"serving"|thsm node confirm/.test(lastRun)) return false;
    }
    return true;
  }

  async #obey(): Promise<void> {
    const isNew = (command: string): boolean => !this.commands.includes(command);
    const asking: string[] = [];
    for (const node of nodes)
      if ((await this.logged(node)).includes("thsm node confirm")) asking.push(node);
    for (const node of asking.filter((one) => isNew(`${one} confirm`))) {
      const others = nodes.filter((one) => one !== node);
      await this.confirm(node, others.find((one) => !asking.includes(one)) ?? others[0]!);
      this.commands.push(`${node} confirm`);
    }
    if ((await this.logged("pkcs11d")).includes("thsm pin unlock") && isNew("pkcs11d unlock")) {
      await this.cluster.thsmJson("pin", "unlock");
      this.commands.push("pkcs11d unlock");
    }
  }

  async signWith({ keyId, algorithm }: KeyInfo, timeoutMs: number = signingMs): Promise<void> {
    const session = await (await this.client()).openSession("dns", "accidents");
    const encoding = algorithm === "rsa" ? "pkcs1v15" : algorithm === "ed25519" ? "eddsa" : "ecdsa";
    const hash = algorithm === "rsa" && { hash: "sha256" as const };
    try {
      await session.sign({ keyId, encoding, ...hash, data: Buffer.alloc(32, 2) }, { timeoutMs });
    } finally {
      await session.close();
    }
  }

  async #addOperator(name: string): Promise<void> {
    const { cluster } = this;
    const { publicPart } = await createIdentity({
      role: "operator",
      name,
      out: cluster.path(name),
    });
    await cluster.thsmJson(
      "cluster",
      "change",
      "--dir",
      cluster.dir,
      "--threshold=2",
      "--wait=0",
      publicPart,
    );
    const bundle = join(cluster.dir, "cluster.bundle");
    const hash = proposalHash(parseBundle(await readFile(bundle, "utf8"), bundle).file.proposal!);
    for (const node of nodes)
      await (await AdminConsole.open(configOf(cluster, node))).approveRoster(hash);
    for (const host of [...nodes, "pkcs11d"])
      await eventually("the roster", async () => (await cluster.log(host)).includes(hash), 120_000);
  }
}
