/** @module The machines of docs/install/install.md as directories, each server on a loopback address of its own. */
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { Command } from "commander";
import { clusterNew } from "../../src/cli/cluster-new.js";
import { register } from "../../src/cli/register.js";
import { packageFolder } from "../../src/base/package.js";
import { createCluster, type ClusterFlags } from "../../src/admin/cluster/create.js";
import { createCustodians } from "./custodians.js";
import { TestCluster } from "./dev-cluster.js";
import { Knot } from "./knot.js";
import { eventually } from "./eventually.js";
import { natsServers } from "./nats-servers.js";
import { reservePort } from "./ports.js";
import { run, type Outcome } from "./run.js";
import { settledForAudit } from "./settled.js";
import { smallZone } from "./small-zone.js";

export const servers: readonly string[] = ["s1", "s2", "s3"];
export const nodes: readonly string[] = ["n1", "n2", "n3", "n4", "n5"];
export const hosts: readonly string[] = [...servers, ...nodes, "client", "aud"];
const natsServer = natsServers.at(-1)!;

/** As `thsm cluster new`, which would require custodians and a spare node. */
async function createAnyLayout(words: readonly string[]): Promise<void> {
  const cluster = new Command().exitOverride();
  register(cluster, "new", clusterNew).action(async (lines: string[], flags: ClusterFlags) => {
    await createCluster(lines, { ...flags, syncAlways: true });
  });
  await cluster.parseAsync(words, { from: "user" });
}

export class Machines {
  readonly root: TestCluster = new TestCluster();
  /** The package whose programs run. */
  build: string = packageFolder;
  readonly #processes = this.root.scratch("run");

  at(...names: string[]): string {
    return join(this.root.dir, ...names);
  }

  get bundle(): string {
    return this.at("admin", "cluster.bundle");
  }

  settled(): Promise<void> {
    return this.root.settled();
  }

  async thsm(...words: string[]): Promise<Outcome> {
    if (this.build === packageFolder) return await this.root.thsm(...words);
    await settledForAudit(this.root.root, words, this.root.env);
    return await run(process.execPath, [this.#program("thsm"), ...words], { env: this.root.env });
  }

  async ok(...words: string[]): Promise<string> {
    const { code, stdout, text } = await this.thsm(...words);
    expect(code, `${words.slice(0, 2).join(" ")}: ${text}`).to.equal(0);
    return stdout.toString().trim();
  }

  identity(role: string, name: string, ...flags: string[]): Promise<string> {
    // As on a packaged host, a node's private keys go to its data directory.
    const state = role === "node" ? ["--state", this.at(`${name}-state`)] : [];
    return this.ok("enroll", role, name, "--out", this.at(name), ...state, ...flags);
  }

  /** Creates all identities and the workstation's directory. `names` may leave out servers and nodes. */
  async create(
    names: readonly string[] = [...servers, ...nodes],
    flags: readonly string[] = [],
    otherClients: readonly string[] = [],
  ): Promise<void> {
    const port = await reservePort();
    await mkdir(this.at(), { recursive: true });
    await writeFile(this.at("pin"), "48291673-59302784", { mode: 0o600 });
    // One after another, because concurrent commands each need a process.
    const lines: string[] = [];
    for (const [i, name] of servers.filter((one) => names.includes(one)).entries()) {
      const address = `127.${port >> 8}.${port & 255}.${i + 1}`;
      lines.push(await this.identity("server", name, "--host", address));
    }
    for (const name of nodes.filter((one) => names.includes(one)))
      lines.push(await this.identity("node", name));
    const clients = ["client", ...otherClients];
    for (const name of clients)
      lines.push(await this.identity("client", name, "--pin-source", this.at("pin")));
    lines.push(await this.identity("auditor", "aud"));
    const place = ["--out", this.at("admin"), "--name", "zones", "--port", `${port}`];
    const words = ["new", ...lines, ...place, "--token", `dns=${clients.join()}`, ...flags];
    if (this.build === packageFolder) await createAnyLayout(words);
    else {
      const custodians = await createCustodians(this.root, ["anna", "bert"]);
      await this.ok("cluster", ...words, "--allow-no-spare", "--custodians", ...custodians);
    }
    // Three servers cannot share the monitoring port of one machine.
    for (const file of ["plan.toml", "cluster.bundle"])
      await this.edit(`admin/${file}`, /^.*monitorPort.*\n/m, "");
    await writeFile(this.at("client", "pin"), "48291673-59302784", { mode: 0o600 });
    Object.assign(this.root.env, {
      THSM_NATS_SERVER: natsServer,
      THSM_PIN: "48291673-59302784",
      THSM_CONFIG: this.at("client", "client.toml"),
      THSM_AUDITOR_CONFIG: this.at("aud", "auditor.toml"),
      THSM_PKCS11_CONF: this.at("client", "pkcs11.conf"),
      THSM_PKCS11_MODULE: join(packageFolder, "dist/module/libthsm-pkcs11.so"),
    });
  }

  async edit(file: string, from: RegExp, to: string): Promise<void> {
    await writeFile(this.at(file), (await readFile(this.at(file), "utf8")).replace(from, to));
  }

  /** The code that `thsm join` shows on this host. */
  async codeOn(name: string, ...flags: string[]): Promise<string | undefined> {
    return /^code: (.*)$/m.exec((await this.thsm(...this.#joining(name), ...flags)).text)?.[1];
  }

  async join(name: string, code: string, ...flags: string[]): Promise<void> {
    await this.ok(...this.#joining(name), "--code", code, ...flags);
  }

  /** Joins these hosts one after another, because concurrent commands each need a process. */
  async joinAll(names: readonly string[] = hosts): Promise<void> {
    const code = (await this.codeOn("n1"))!;
    for (const name of names) await this.join(name, code);
  }

  /** Creates a cluster, and joins and starts these hosts. `flags` are those of `thsm cluster new`. */
  async install(names: readonly string[] = hosts, flags: readonly string[] = []): Promise<void> {
    await this.create(names, flags);
    await this.joinAll(names);
    await Promise.all(names.map((name) => this.start(name)));
  }

  log(name: string): Promise<string> {
    return readFile(this.#processes.logFile(name), "utf8").catch(() => "");
  }

  /** Starts or restarts a host's service. */
  async start(name: string, hasAgent: boolean = true): Promise<void> {
    await this.stop(name);
    await mkdir(this.at(`${name}-state`), { recursive: true, mode: 0o700 });
    if (name === "aud") return;
    if (name === "client")
      for (const file of ["pkcs11.conf", "pkcs11d.toml"])
        await this.edit(`client/${file}`, /\/run\/thsm/, this.at("client"));
    const [program, file, ready] =
      name === "client"
        ? ["thsm-pkcs11d", "pkcs11d.toml", '"connected"']
        : servers.includes(name)
          ? ["thsm-agent", "agent.toml", "Server is ready"]
          : ["thsm-node", "node.toml", '"serving"'];
    const args = [
      this.#program(program),
      "--config",
      this.at(name, file),
      ...(servers.includes(name) ? ["--supervise"] : []),
    ];
    const command =
      servers.includes(name) && !hasAgent
        ? { command: natsServer, args: ["-c", this.at(name, "server.conf")] }
        : { command: process.execPath, args };
    const log = (): Promise<string> => this.log(name);
    const before = (await log()).length;
    await this.#processes.start({ name, ...command, env: this.root.env });
    await eventually(name, async () => (await log()).includes(ready, before), 120_000).catch(
      async () => expect.fail(`${name} did not start: ${await log()}`),
    );
  }

  async stop(name: string): Promise<void> {
    await this.#processes.stop(name);
  }

  /** Starts the auditor's archiving, with the period of its timer. */
  async startArchiving(): Promise<void> {
    const args = [this.#program("thsm"), "audit", "archive", "--every", "60"];
    await this.#processes.start({
      name: "aud",
      command: process.execPath,
      args,
      env: this.root.env,
    });
  }

  /** Kills the host's process group, so a NATS server dies with its agent. */
  async crash(name: string): Promise<void> {
    const pid = await this.#processes.find(name);
    if (pid === undefined) expect.fail(`${name} does not run: ${await this.log(name)}`);
    process.kill(-pid, "SIGKILL");
    await this.stop(name);
  }

  async startKnot(): Promise<Knot> {
    const knot = await Knot.create(this.root, {
      ...smallZone(4),
      policy: "algorithm: ecdsap256sha256",
      hasDefaultTimers: true,
    });
    knot.start();
    await knot.finishSigning();
    return knot;
  }

  change(...flags: string[]): Promise<Outcome> {
    return this.thsm("cluster", "change", "--dir", this.at("admin"), ...flags);
  }

  async approve(code: string, consoles: readonly string[]): Promise<void> {
    await Promise.all(
      consoles.map(async (node) => {
        const shown = this.at(`${node}-state`, "console", "roster.json");
        await eventually(
          `the console of ${node}`,
          async () => (await readFile(shown, "utf8")).includes(code.replaceAll(" ", "")),
          60_000,
        );
        await this.ok(
          "node",
          "approve",
          "--config",
          this.at(node, "node.toml"),
          "--code",
          code,
          "--confirm",
        );
      }),
    );
  }

  /** Uses only the new host, the workstation and the consoles. Returns the outcome at the workstation. */
  async replace(
    old: string,
    name: string,
    consoles: readonly string[],
    ...flags: string[]
  ): Promise<Outcome> {
    const changing = this.change(
      "--replace",
      old,
      "--lost",
      ...flags,
      await this.identity("node", name),
    );
    await eventually(
      "the bundle",
      async () => (await readFile(this.bundle, "utf8")).includes(`"${name} member"`),
      60_000,
    );
    const code = (await this.codeOn(name))!;
    await Promise.all([this.join(name, code), this.approve(code, consoles)]);
    await this.start(name);
    const outcome = await changing;
    expect(outcome.text).to.not.include(code);
    return outcome;
  }

  /** Waits until the auditor's status matches. */
  async status(pattern: RegExp): Promise<void> {
    let text = "";
    const matches = async (): Promise<boolean> =>
      pattern.test(
        ({ text } = await this.thsm("status", "--as", this.at("aud", "auditor.toml"))).text,
      );
    await eventually("the status", matches, 120_000).catch(() =>
      expect(text, text).to.match(pattern),
    );
  }

  #joining(name: string): string[] {
    return [
      "join",
      this.bundle,
      "--dir",
      this.at(name),
      "--state",
      this.at(`${name}-state`),
      "--no-services",
    ];
  }

  #program(name: string): string {
    return join(this.build, `dist/programs/${name}.js`);
  }
}
