/** @module knotd with the PKCS#11 module, on one zone, below a cluster's directory. */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import {
  existsSync,
  mkdirSync,
  openSync,
  closeSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import type { KeyInfo } from "../../src/client/index.js";
import { run, succeed, type Outcome } from "./run.js";
import type { TestCluster } from "./dev-cluster.js";
import { until } from "./until.js";
import { findProgram } from "../../src/base/process/find-program.js";

export const zone = "threshold.example";
const endMs = 20_000;
/** Of a policy: nobody has to be waited for. */
const fast = `    propagation-delay: 1
    dnskey-ttl: 1
    zone-max-ttl: 1
    ksk-submission: parent
`;

/** The PIN is in `client/pin` below `dir`. */
type KnotHost = Pick<TestCluster, "adopt" | "dir" | "env" | "module" | "path">;

export interface KnotOptions {
  readonly kskSize: number;
  readonly zskSize: number;
  /** Knot's name of the algorithm; default `rsasha256`. */
  readonly algorithm?: string;
  /** Default `dns`. */
  readonly token?: string;
  /** Delegations in the zone; every second one is signed. */
  readonly delegations: number;
  /** Says which keys instead of the algorithm and the sizes. With it keys may roll, in seconds. */
  readonly policy?: string;
  /** Keeps `policy` from shortening the timers. */
  readonly hasDefaultTimers?: boolean;
  /** Writes another zone than examples/zone.sh. */
  readonly writeZone?: (file: string) => Promise<void>;
  /** Signs all with this key, which is on the token already, instead of generating its own. */
  readonly key?: KeyInfo;
}

/** The zone is what examples/zone.sh prints. */
export class Knot {
  readonly #cluster: KnotHost;
  readonly #options: KnotOptions;
  readonly #dir: string;
  readonly #log: string;
  #child: ChildProcess | undefined;
  #marked = 0;
  /** Where the log of the running process begins. */
  #startedAt = 0;
  #policy: string;
  /** When the last signing was seen to end, in seconds since 1970. */
  #signedSecond = 0;

  private constructor(cluster: KnotHost, options: KnotOptions) {
    this.#cluster = cluster;
    this.#options = options;
    const { algorithm = "rsasha256", kskSize, zskSize, policy } = options;
    this.#policy =
      policy ?? `algorithm: ${algorithm}\n    ksk-size: ${kskSize}\n    zsk-size: ${zskSize}`;
    this.#dir = cluster.path("k");
    this.#log = `${this.#dir}/knotd.log`;
  }

  /** Writes zone and configuration. Each test has a Knot of its own, with keys of its own. */
  static async create(cluster: KnotHost, options: KnotOptions): Promise<Knot> {
    const knot = new Knot(cluster, options);
    rmSync(knot.#dir, { recursive: true, force: true });
    for (const name of ["run", "db", "out"]) mkdirSync(`${knot.#dir}/${name}`, { recursive: true });
    writeFileSync(knot.#log, "");
    const file = `${knot.#dir}/${zone}.zone`;
    if (options.writeZone !== undefined) await options.writeZone(file);
    else {
      const script = fileURLToPath(new URL("../../../examples/zone.sh", import.meta.url));
      const text = await succeed("sh", [script, zone, String(options.delegations)]);
      writeFileSync(file, text.stdout);
    }
    writeFileSync(`${knot.#dir}/knot.conf`, knot.#conf());
    if (options.key !== undefined) await knot.#adoptKey(options.key);
    return knot;
  }

  async #adoptKey({ id, modulusBits, algorithm }: KeyInfo): Promise<void> {
    const kind =
      algorithm === "rsa"
        ? ["algorithm=rsasha256", `size=${modulusBits}`]
        : [`algorithm=${algorithm}`, "size=256"];
    const key = [Buffer.from(id).toString("hex"), ...kind];
    const roles = ["ksk=yes", "zsk=yes", "active=+0"];
    const all = ["-c", `${this.#dir}/knot.conf`, zone, "import-pkcs11", ...key, ...roles];
    await succeed(program("keymgr"), all, { env: this.#cluster.env });
  }

  start(): void {
    this.#startedAt = readFileSync(this.#log, "utf8").length;
    const out = openSync(`${this.#dir}/knotd.out`, "a");
    const child = spawn(program("knotd"), ["-c", `${this.#dir}/knot.conf`], {
      stdio: ["ignore", out, out],
      env: this.#cluster.env,
    });
    this.#child = this.#cluster.adopt(child);
    closeSync(out);
  }

  /** As "3.2.6". */
  static async version(): Promise<string> {
    const { text } = await succeed(program("knotd"), ["--version"]);
    return /\d+\.\d+\.\d+/.exec(text)?.[0] ?? "unknown";
  }

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  get isRunning(): boolean {
    const { exitCode, signalCode } = this.#child ?? { exitCode: 1, signalCode: null };
    return exitCode === null && signalCode === null;
  }

  ctl(...parameters: string[]): Promise<Outcome> {
    const seconds = String(Math.ceil(this.#scaledMs(60_000) / 1000));
    const all = ["-c", `${this.#dir}/knot.conf`, "-t", seconds, ...parameters];
    return run(program("knotc"), all, {
      env: this.#cluster.env,
      timeoutMs: this.#scaledMs(300_000),
    });
  }

  /** What knotd logged since the last mark. */
  get logged(): string {
    return readFileSync(this.#log, "utf8").slice(this.#marked);
  }

  mark(): void {
    this.#marked = readFileSync(this.#log, "utf8").length;
  }

  /** Waits for a line after the mark. */
  async waitFor(pattern: RegExp, timeoutMs = 300_000): Promise<void> {
    const deadline = Date.now() + timeoutMs;
    while (!pattern.test(this.logged)) {
      if (!this.isRunning) throw new Error(`knotd has ended: ${this.logged}`);
      if (Date.now() > deadline) throw new Error(`knotd did not log ${pattern}: ${this.logged}`);
      await sleep(50);
    }
  }

  /** Another policy, by which knotd rolls the keys that it has. */
  async setPolicy(policy: string): Promise<void> {
    this.#policy = policy;
    writeFileSync(`${this.#dir}/knot.conf`, this.#conf());
    this.mark();
    const { code, text } = await this.ctl("reload");
    if (code !== 0) throw new Error(text);
  }

  /** Signs all of the zone again, and resolves when knotd has begun. */
  async beginSigning(): Promise<void> {
    // Within one second, RSA and Ed25519 repeat the same RRSIGs, and knotd then logs "zone is up-to-date".
    await until("the next second", () => Date.now() / 1000 >= this.#signedSecond + 1.05);
    this.mark();
    const { code, text } = await this.ctl("zone-sign", zone);
    if (code !== 0) throw new Error(text);
  }

  /** Signs the zone again and again, from before the change until it is complete. Fails as `finishSigning` does. */
  async whileSigning<T>(change: () => Promise<T>): Promise<T> {
    await this.beginSigning();
    const progress = { isComplete: false };
    const keepSigning = async (): Promise<void> => {
      await this.finishSigning();
      while (!progress.isComplete) {
        await this.beginSigning();
        await this.finishSigning();
      }
    };
    const [, result] = await Promise.all([
      keepSigning(),
      change().finally(() => (progress.isComplete = true)),
    ]);
    return result;
  }

  /** Waits for the end of a signing in which nothing failed, and lets two validators look at it. */
  async finishSigning(timeoutMs?: number): Promise<number> {
    // knotd schedules the next signing after it has begun to serve the new signatures.
    const [signed, failed] = [
      /DNSSEC, successfully signed[^]*DNSSEC, next signing/,
      / (error|warning): \[/,
    ];
    await this.waitFor(new RegExp(`${signed.source}|${failed.source}`), timeoutMs);
    this.#signedSecond = Math.floor(Date.now() / 1000);
    if (failed.test(this.logged)) throw new Error(this.logged);
    return await this.validate();
  }

  /** The number of signatures of the served zone, all of them valid. */
  async validate(): Promise<number> {
    // knotd signs a zone before it loads it. Knot 3.2 opens its control socket after that, and Knot 3.5 before.
    await until("knotd has loaded the zone", () => this.#hasLoaded(), this.#scaledMs(120_000));
    const out = `${this.#dir}/out`;
    const flushed = await this.ctl("-b", "zone-flush", zone, "+outdir", out);
    if (flushed.code !== 0) throw new Error(flushed.text);
    const file = `${out}/${zone}.zone`;
    const limits = { timeoutMs: this.#scaledMs(300_000) };
    // "-z": one key of both kinds.
    const kinds = this.#options.key === undefined ? [] : ["-z"];
    const [counted] = await Promise.all([
      // As a record's type, after name and TTL: NSEC and NSEC3 name it too. A large zone does not fit into a string.
      succeed("awk", ['$3 == "RRSIG" { n++ } END { print n + 0 }', file], limits),
      succeed(program("kzonecheck"), ["-o", zone, "-d", "on", file], limits),
      succeed(program("dnssec-verify"), [...kinds, "-o", zone, file], limits),
    ]);
    return Number(counted.text);
  }

  /** As the service manager stops it. SIGKILL after 20 s. */
  async stop(): Promise<void> {
    const child = this.#child;
    if (child === undefined || !this.isRunning) return;
    const ended = once(child, "exit");
    child.kill("SIGTERM");
    const timer = setTimeout(() => child.kill("SIGKILL"), endMs);
    await ended;
    clearTimeout(timer);
  }

  /** Extends a timeout for work that grows with the zone. */
  #scaledMs(timeoutMs: number): number {
    return timeoutMs + 5 * this.#options.delegations;
  }

  #hasLoaded(): boolean {
    const log = readFileSync(this.#log, "utf8");
    // Knot 3.5 logs "zone file loaded, serial" before it signs.
    const isLoaded = log.includes("] loaded, serial", this.#startedAt);
    return isLoaded && existsSync(`${this.#dir}/run/knot.sock`);
  }

  #conf(): string {
    const pinFile = `${this.#cluster.dir}/client/pin`;
    return `server:
    rundir: "${this.#dir}/run"
log:
  - target: "${this.#log}"
    any: info
database:
    storage: "${this.#dir}/db"
keystore:
  - id: hsm
    backend: pkcs11
    config: "pkcs11:token=${this.#options.token ?? "dns"};pin-source=${pinFile} ${this.#cluster.module}"
submission:
  - id: parent
    timeout: 1
policy:
  - id: threshold
    keystore: hsm
    ${this.#policy}
    rrsig-pre-refresh: 5
${this.#options.policy === undefined || this.#options.hasDefaultTimers === true ? "" : fast}${this.#options.key === undefined ? "" : "    manual: on\n    single-type-signing: on\n"}zone:
  - domain: ${zone}
    file: "${this.#dir}/${zone}.zone"
    dnssec-signing: on
    dnssec-policy: threshold
    zonefile-sync: -1
    zonefile-load: difference-no-serial
    journal-content: all
    journal-max-usage: 10G
`;
  }
}

function program(name: string): string {
  const found = findProgram(name);
  if (found === undefined) throw new Error(`${name} is missing: bin/setup installs it`);
  return found;
}
