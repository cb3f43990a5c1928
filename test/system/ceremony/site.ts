/** @module The hosts and people of docs/keys/ceremony.md. A shared working directory stands for copying files. */
import { existsSync } from "node:fs";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { readStatements } from "../../../src/admin/ceremony/directory.js";
import { thsmProgram, type TestCluster } from "../../support/dev-cluster.js";
import { compile } from "../../support/compile.js";
import { reservePort } from "../../support/ports.js";
import { succeed } from "../../support/run.js";
import { until } from "../../support/until.js";
import { decideGuard } from "../guards/guarded-key.js";
import { Guide, type Running } from "../programs/guide.js";
import { Machine } from "../programs/machine.js";
import { Clock } from "./clock.js";

export type Changes = Readonly<Record<string, string>>;
/** A page, and the title of one of its sections. */
export type Section = readonly [string, string];
export type Program = "Knot" | "Knot 3.4" | "BIND";
export type Algorithm = "rsasha256" | "ecdsap256sha256" | "ed25519";

const tools = fileURLToPath(new URL("../../../../.tools", import.meta.url));
const approvers = ["alice", "bob", "carol"];

/** bin/setup provides the others with --with-bind and --with-knot. */
export function isInstalled(program: Program): boolean {
  return program === "Knot" || existsSync(join(tools, program === "BIND" ? "bind" : "knot"));
}

export interface Zone {
  readonly port: number;
  readonly clock: Clock;
  readonly server: Running;
  readonly path: (name: string) => string;
  readonly host: Machine;
  /** A page, to be followed on the name server. */
  readonly guide: (page: string, more?: Changes) => Guide;
  readonly ceremonyGuide: (page: string, more?: Changes) => Guide;
  /** Returns each person's screen. */
  readonly approve: (people: readonly string[], more: Changes) => Promise<string[]>;
  /** For a guard whose statement is in the zone's working directory. */
  readonly putGuardInForce: (label: string) => Promise<string>;
  /** From the request to the import. */
  readonly holdCeremony: (
    quarter: number,
    plan: Section,
    people: readonly string[],
    afterApproval?: (zone: Zone) => Promise<void>,
  ) => Promise<{ screens: string[]; signed: string }>;
  /** What the guide has cron do. */
  readonly runCron: () => Promise<void>;
  readonly restart: () => Promise<void>;
  /** Waits until dnssec-verify accepts the zone, and returns its output. */
  readonly verify: () => Promise<string>;
}

export class Site {
  readonly #cluster: TestCluster;
  readonly #ceremonyHost: Machine;
  readonly #nodes: readonly string[];

  private constructor(cluster: TestCluster, ceremonyHost: Machine, nodes: readonly string[]) {
    this.#nodes = nodes;
    this.#cluster = cluster;
    this.#ceremonyHost = ceremonyHost;
  }

  static async start(
    cluster: TestCluster,
    nodes: readonly string[] = ["n1", "n2", "n3", "n4", "n5"],
  ): Promise<Site> {
    for (const dir of ["bin", "work/keys"]) await mkdir(cluster.path(dir), { recursive: true });
    await writeFile(
      cluster.path("bin", "thsm"),
      `#!/bin/sh\nexec "${process.execPath}" "${thsmProgram}" "$@"\n`,
      { mode: 0o755 },
    );
    await compile("test/system/ceremony/clock.c", cluster.path("clock.so"), ["-shared", "-fPIC"]);
    const lines = approvers.map(async (name) => {
      await succeed("ssh-keygen", [
        "-t",
        name === "bob" ? "ecdsa" : "ed25519",
        "-N",
        "",
        "-f",
        cluster.path(name),
      ]);
      return `${name} ${await readFile(cluster.path(`${name}.pub`), "utf8")}`;
    });
    await writeFile(cluster.path("work/keys/approvers.txt"), await Promise.all(lines));
    return new Site(cluster, await startHost(cluster, "ceremony", {}), nodes);
  }

  /** Returns the RDATA of the key's DS record. */
  async generateKsk(label: string, algorithm: Algorithm, guardFlags = ""): Promise<string> {
    const cluster = this.#cluster;
    const changes = {
      ksk1: label,
      "--algorithm p256": `--algorithm ${algorithm}`,
      "--quorum 2": `--quorum 2 ${guardFlags}`,
    };
    const guide = (more: Changes = {}): Guide =>
      new Guide("ceremony", cluster, this.#ceremonyHost, { ...changes, ...more }, "keys");
    await guide().follow("Generate the KSK");
    return await this.#putGuardInForce(label, guide(), guide);
  }

  async #putGuardInForce(
    label: string,
    guide: Guide,
    approverGuide: (more: Changes) => Guide,
  ): Promise<string> {
    const forGuard = { "--expect q1-digests.txt": "", q1: `guard-${label}` };
    await Promise.all(
      approvers.map((name) => approverGuide({ ...forGuard, ...this.#as(name) }).follow("Approve")),
    );
    const text = (await readStatements(guide.path(`guard-${label}`)))[0]?.text ?? "";
    await Promise.all([
      guide.follow("Put the guard in force"),
      decideGuard(this.#cluster, this.#nodes, text),
    ]);
    return / DS (.*)/.exec(await readFile(guide.path(`${label}.ds`), "utf8"))?.[1] ?? "";
  }

  /** With `ksk` "online", Knot signs the zone by itself, with a handwritten configuration. */
  async startZone(
    program: Program,
    algorithm: Algorithm,
    own: Changes = {},
    ksk: "offline" | "online" = "offline",
  ): Promise<Zone> {
    const cluster = this.#cluster;
    const [port, controlPort] = [await reservePort(), await reservePort()];
    const work = `zone-${port}`;
    const clock = new Clock(cluster.path("clock.so"), cluster.path(`${work}.clock`));
    const host = await startHost(cluster, work, clock.env);
    const changes = {
      ...own,
      ...serverChanges(algorithm, port, controlPort),
      "/usr/lib/x86_64-linux-gnu/pkcs11/libthsm-pkcs11.so": cluster.module,
    };
    const guide = (page: string, more: Changes = {}, at = host): Guide =>
      new Guide(page, cluster, at, { ...changes, ...more }, work);
    const page = program === "BIND" ? "bind" : "knot";
    const offlinePage = program === "BIND" ? "bind" : "ceremony";
    // Each zone is a world of its own, in which the approvers remember only the guards so far.
    await host.succeed("sh", [
      "-euc",
      `mkdir -p "$1" /run/memory; cp -R "$1/." /run/memory; mount --bind /run/memory "$1"`,
      "sh",
      cluster.path("memory"),
    ]);
    await host.succeed("sh", [
      "-euc",
      "mkdir -p /run/knot /var/lib/knot; mount -t tmpfs tmpfs /var/lib/knot",
    ]);
    await succeed(
      "sh",
      ["-euc", "cp ../keys/approvers.txt $(find ../keys -maxdepth 1 -name '*.ds') ."],
      {
        cwd: guide(page).path(),
      },
    );
    await guide("knot").follow("Create a zone");
    await host.succeed("sh", ["-euc", installation[program], "sh", tools]);
    await (program === "BIND"
      ? guide("bind").follow("Configure")
      : guide("handwritten").follow("Configure a single signer"));
    if (ksk === "offline") await guide(offlinePage).follow("Configure the name server");
    const start = async (): Promise<Running> => {
      const started = await guide(page).start("Start");
      await until(
        `${program} takes commands`,
        () =>
          /server started| running\n/.test(started.said) &&
          /control, binding|command channel listening/.test(started.said),
      );
      // Knot's start is asynchronous.
      if (program !== "BIND")
        await until(`${program} has tried to load the zone`, () =>
          /\] loaded, serial|zone event 'load' failed/.test(started.said),
        );
      return started;
    };
    const approve: Zone["approve"] = (people, more) =>
      Promise.all(
        people.map((name) => guide("ceremony", { ...more, ...this.#as(name) }).follow("Approve")),
      );
    let server = await start();
    const zone: Zone = {
      port,
      clock,
      get server() {
        return server;
      },
      path: (name) => guide(page).path(name),
      host,
      guide,
      ceremonyGuide: (name, more) => guide(name, more, this.#ceremonyHost),
      approve,
      putGuardInForce: (label) =>
        this.#putGuardInForce(
          label,
          guide("ceremony", { ksk1: label }, this.#ceremonyHost),
          (more) => guide("ceremony", more),
        ),
      async runCron() {
        if (program === "BIND") await guide("bind").follow("Repeat the import");
      },
      holdCeremony: async (quarter, [planPage, plan], people, afterApproval) => {
        const files = { q1: `q${quarter}` };
        await guide(offlinePage, files).follow("Create a request");
        await guide("ceremony", files).follow("Announce the ZSKs");
        await guide(planPage, {}, this.#ceremonyHost).follow(plan);
        const screens = await approve(people, files);
        await afterApproval?.(zone);
        const signed = await guide("ceremony", files, this.#ceremonyHost).follow("Sign");
        await guide(offlinePage, files).follow("Import the response");
        return { screens, signed };
      },
      async restart() {
        await server.stop();
        server = await start();
      },
      async verify() {
        let outcome = { code: 1, text: "" };
        await until(
          "a signed zone",
          async () => (outcome = await guide(page).attempt("Verify the signed zone")).code === 0,
        ).catch((cause: unknown) => {
          throw new Error(`${outcome.text}${program} logged: ${server.said}`, { cause });
        });
        return outcome.text;
      },
    };
    return zone;
  }

  #as(name: string): Changes {
    return {
      "thsm ceremony approve": `THSM_CONFIG=/nonexistent XDG_STATE_HOME=${this.#cluster.path("memory", name)} thsm ceremony approve`,
      id_thsm: `${this.#cluster.path(name)} --yes`,
    };
  }
}

/** Scripts for a host's private mounts. $1 is .tools. */
const installation: Readonly<Record<Program, string>> = {
  Knot: "",
  "Knot 3.4": 'cp "$1/knot/knotd" "$1/knot/knotc" "$1/knot/keymgr" /usr/sbin/',
  BIND: `cp -R "$1/bind/usr/sbin" "$1/bind/usr/lib" /usr/; cp "$1/bind/usr/bin/dnssec-ksr" /usr/bin/
mkdir -p /etc/bind /var/cache/bind; mount -t tmpfs tmpfs /var/cache/bind
cp /var/lib/knot/example.com.zone /var/cache/bind/; rndc-confgen -a`,
};

function serverChanges(algorithm: Algorithm, port: number, controlPort: number): Changes {
  return {
    "@53": `@${port}`,
    "# listen:": `listen: 127.0.0.1@${port} #`,
    "port 53": `port ${port}`,
    "-p 53": `-p ${port}`,
    "port 953": `port ${controlPort}`,
    "rndc skr": `rndc -p ${controlPort} skr`,
    // The Knot in .tools has other default paths.
    "keymgr example": "keymgr -c /etc/knot/knot.conf example",
    "knotc -b": "knotc -c /etc/knot/knot.conf -b",
    // As docs/guides/knot.md asks for a handwritten configuration.
    "/thsm.conf": "/knot.conf",
    "s/thsm-automatic/thsm-paused/": String.raw`/id: threshold/a\    manual: on`,
    "s/thsm-paused/thsm-automatic/": "/manual: on/d",
    "chgrp bind": "chgrp root",
    "recursion no;": "recursion no; notify no;",
    // The indentation leaves the commands that change an algorithm alone.
    "    algorithm: ecdsap256sha256": `    algorithm: ${algorithm}`,
    "algorithm ecdsap256sha256": `algorithm ${algorithm}${algorithm === "rsasha256" ? " 2048" : ""}`,
    ...(algorithm === "ed25519" ? { 'sk key-store "thsm"': "sk" } : {}),
  };
}

function startHost(cluster: TestCluster, name: string, more: NodeJS.ProcessEnv): Promise<Machine> {
  const env = { ...cluster.env, ...more, PATH: `${cluster.path("bin")}:${process.env["PATH"]}` };
  return Machine.start(cluster.path(name), env, (child) => cluster.adopt(child));
}
