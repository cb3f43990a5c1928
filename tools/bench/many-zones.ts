/** @module knotd with many small zones, each with its own P-256 keys, on any PKCS#11 token. */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync } from "node:fs";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { succeed } from "../../test/support/run.js";
import type { BenchCluster } from "./bench-cluster.js";
import { note } from "./command-line.js";
import type { Token } from "./sign-load.js";
import { findProgram } from "../../src/base/process/find-program.js";

/** The longest time in which no further zone completes a step. A rollover begins with a new key for every zone. */
const stallMs = 1_800_000;
const progressMs = 15_000;

const zoneFile = `$TTL 1
@ SOA ns1 hostmaster 1 1h 15m 1w 1
@ NS ns1
ns1 A 192.0.2.1
www A 192.0.2.2
`;

export interface Parallelism {
  /** `background-workers`. By default, Knot has one for each core. */
  readonly workers?: number;
  /** `signing-threads`. By default, Knot has one. */
  readonly threads?: number;
}

export class ManyZones {
  readonly zones: readonly string[];
  readonly #cluster: BenchCluster;
  readonly #token: Token;
  readonly #dir: string;
  readonly #parallelism: Parallelism;
  #child: ChildProcess | undefined;

  /** The cluster holds the folder `name`, and ends knotd at the latest. */
  constructor(
    cluster: BenchCluster,
    name: string,
    token: Token,
    count: number,
    parallelism: Parallelism,
  ) {
    this.#parallelism = parallelism;
    this.#cluster = cluster;
    this.#token = token;
    this.#dir = cluster.path(name);
    this.zones = Array.from({ length: count }, (_, i) => `z${i}.example`);
  }

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  async start(): Promise<void> {
    const dir = this.#dir;
    await mkdir(`${dir}/out`, { recursive: true });
    for (const zone of this.zones) await writeFile(`${dir}/${zone}.zone`, zoneFile);
    await writeFile(`${dir}/pin`, this.#token.env["THSM_PIN"] ?? "", { mode: 0o600 });
    await writeFile(`${dir}/knot.conf`, this.#conf());
    await writeFile(`${dir}/knotd.log`, "");
    const out = openSync(`${dir}/knotd.out`, "a");
    const env = { ...this.#token.env, THSM_PKCS11_DEBUG: "1" };
    this.#child = this.#cluster.adopt(
      spawn(program("knotd"), ["-c", `${dir}/knot.conf`], { stdio: ["ignore", out, out], env }),
    );
    closeSync(out);
  }

  /** Waits until knotd has generated the keys of all zones, and has signed them. */
  untilCreated(): Promise<void> {
    return this.#untilLogged("created", /\[(\S+)\] loaded, serial/g, 0);
  }

  async signAgain(): Promise<void> {
    const { length } = await this.#log();
    await this.#control("zone-sign");
    await this.#untilLogged("signed again", /\[(\S+)\] DNSSEC, successfully signed/g, length);
  }

  /** Resolves when every zone has a new ZSK, and no longer publishes the old one. */
  async rollZsks(): Promise<void> {
    const before = new Set([...(await this.#zsks()).values()].flat());
    for (const zone of this.zones) await this.#control("zone-key-rollover", zone, "zsk");
    const isRolled = ([key = "", ...more]: string[]): boolean =>
      more.length === 0 && !before.has(key);
    const count = async (): Promise<number> =>
      [...(await this.#zsks()).values()].filter(isRolled).length;
    await this.#untilAll("rolled", count, 2000);
  }

  /** Lets two validators check every zone. Returns the number of signatures. @throws also if knotd has logged a failure */
  async validate(): Promise<number> {
    await this.#control("-b", "zone-flush", "+outdir", `${this.#dir}/out`);
    let signatures = 0;
    for (const zone of this.zones) {
      const file = `${this.#dir}/out/${zone}.zone`;
      await Promise.all([
        succeed(program("kzonecheck"), ["-o", zone, "-d", "on", file]),
        succeed(program("dnssec-verify"), ["-o", zone, file]),
      ]);
      signatures += (await readFile(file, "utf8")).match(/^\S+\s+\d+\s+RRSIG\s/gm)?.length ?? 0;
    }
    await this.#log();
    return signatures;
  }

  async stop(): Promise<void> {
    const child = this.#child;
    if (child === undefined || !this.#isRunning) return;
    const ended = once(child, "exit");
    child.kill("SIGTERM");
    const timer = setTimeout(() => child.kill("SIGKILL"), 20_000);
    await ended;
    clearTimeout(timer);
  }

  get #isRunning(): boolean {
    return this.#child?.exitCode === null && this.#child.signalCode === null;
  }

  /** The published ZSKs, by zone. */
  async #zsks(): Promise<Map<string, string[]>> {
    const text = await this.#control("zone-read", "--", "@", "DNSKEY");
    const keys = new Map<string, string[]>();
    for (const [, zone = "", key = ""] of text.matchAll(/^\[(\S+)\] .* DNSKEY 256 (.*)$/gm))
      keys.set(zone, [...(keys.get(zone) ?? []), key]);
    return keys;
  }

  #untilLogged(what: string, pattern: RegExp, from: number): Promise<void> {
    const count = async (): Promise<number> => {
      const lines = (await this.#log()).slice(from).matchAll(pattern);
      return new Set(Array.from(lines, ([, zone]) => zone)).size;
    };
    return this.#untilAll(what, count, Math.min(250, 10 + this.zones.length / 2));
  }

  async #untilAll(what: string, count: () => Promise<number>, pauseMs: number): Promise<void> {
    let [done, changedMs, notedMs] = [0, performance.now(), performance.now()];
    for (; ; await sleep(pauseMs)) {
      const [found, now] = [await count(), performance.now()];
      if (found === this.zones.length) return;
      if (found !== done) [done, changedMs] = [found, now];
      const text = `${done} of ${this.zones.length} zones are ${what}`;
      if (now - changedMs > stallMs) throw new Error(`only ${text}`);
      if (now - notedMs < progressMs) continue;
      notedMs = now;
      note(text);
    }
  }

  /** @throws if knotd has ended, or if it or the module has logged a failure */
  async #log(): Promise<string> {
    const log = await readFile(`${this.#dir}/knotd.log`, "utf8");
    const output = await readFile(`${this.#dir}/knotd.out`, "utf8");
    // knotd does not log every call that fails, such as the destruction of an old key.
    const failures = `${log}${output}`.match(/^.*( (error|warning): \[|thsm-pkcs11.*CKR_).*$/gm);
    if (failures !== null) throw new Error(failures.slice(0, 20).join("\n"));
    if (!this.#isRunning) throw new Error(`knotd has ended: ${log.slice(-1000)}${output}`);
    return log;
  }

  async #control(...words: string[]): Promise<string> {
    await this.#log();
    const all = ["-c", `${this.#dir}/knot.conf`, "-t", `${stallMs / 1000}`, ...words];
    return (await succeed(program("knotc"), all, { timeoutMs: stallMs })).text;
  }

  /** Knot's default policy, except for the threads, and that a rollover waits for no cache. */
  #conf(): string {
    const dir = this.#dir;
    const { workers, threads = 1 } = this.#parallelism;
    return `server:
    rundir: "${dir}"
${workers === undefined ? "" : `    background-workers: ${workers}\n`}log:
  - target: "${dir}/knotd.log"
    any: info
database:
    storage: "${dir}"
keystore:
  - id: hsm
    backend: pkcs11
    config: "pkcs11:token=dns;pin-source=${dir}/pin ${this.#token.module}"
policy:
  - id: hsm
    keystore: hsm
    propagation-delay: 1
    signing-threads: ${threads}
template:
  - id: default
    storage: "${dir}"
    file: "%s.zone"
    dnssec-signing: on
    dnssec-policy: hsm
    zonefile-sync: -1
zone:
${this.zones.map((zone) => `  - domain: ${zone}\n`).join("")}`;
  }
}

function program(name: string): string {
  const found = findProgram(name);
  if (found === undefined) throw new Error(`${name} is missing: bin/setup installs it`);
  return found;
}
