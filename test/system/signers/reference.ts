/** @module The servers of a handwritten setup with two signers, with a signed parent, and a caching Unbound behind the secondaries. */
import { execFileSync } from "node:child_process";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { hasProblem, type Report } from "../../../src/knot/report.js";
import { findProgram } from "../../../src/base/process/find-program.js";
import { compile } from "../../support/compile.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { need, type Need } from "../../support/needs.js";
import { reservePort } from "../../support/ports.js";
import { addSecondClient, writeSecondConfig } from "../../support/second-client.js";
import { until } from "../../support/until.js";
import { Clock } from "../ceremony/clock.js";
import { dig, startResolver, type Resolver } from "../ceremony/resolver.js";
import { isInstalled, type Changes } from "../ceremony/site.js";
import { startSecondDaemon } from "../programs/second-daemon.js";
import { Server } from "./server.js";

export const hour = 3600;
/** One step of a rollover with the reference policy, and a margin. */
export const rolloverStep: number = 2 * hour + 60;

const knotd = findProgram("knotd");
export const newerKnot: Need = need(
  isInstalled("Knot 3.4") ||
    (knotd !== undefined && !/ 3\.[0-3]\./.test(execFileSync(knotd, ["-V"], { encoding: "utf8" }))),
  "bin/setup --with-knot",
);

/** Each signer is a client of its own. */
export async function startCluster(
  parties: number = 3,
  prepare?: (cluster: TestCluster) => Promise<void>,
): Promise<TestCluster> {
  const cluster = await TestCluster.start({
    parties,
    threshold: parties === 3 ? 2 : 3,
    async prepare(created) {
      const pin = (await readFile(join(created.dir, "client", "pin"), "utf8")).trim();
      await writeSecondConfig(created, await addSecondClient(created, "dns", pin));
      await prepare?.(created);
    },
  });
  await startSecondDaemon(cluster, "dns");
  await compile("test/system/ceremony/clock.c", cluster.path("clock.so"), ["-shared", "-fPIC"]);
  return cluster;
}

const addresses = {
  source: "192.0.2.10",
  signer1: "192.0.2.11",
  signer2: "192.0.2.12",
  secondary1: "198.51.100.1",
  secondary2: "198.51.100.2",
  old: "192.0.2.53",
};
type Role = keyof typeof addresses;

export class Reference {
  readonly servers: Readonly<Record<Role, Server>>;
  readonly clock: Clock;
  readonly resolver: Resolver;
  /** The server from which the secondaries should transfer. */
  active: Server;
  /** Runs whenever the resolver has accepted the zone. */
  onValid: (() => Promise<void>) | undefined;
  #updates = 0;
  #names: string[] = [];
  /** The RRSIG of the SOA record differs between any two signings. */
  readonly #contents = new Map<string, string>();

  private constructor(servers: Record<Role, Server>, clock: Clock, resolver: Resolver) {
    this.servers = servers;
    this.clock = clock;
    this.resolver = resolver;
    this.active = servers.signer1;
  }

  /** Configures all servers except the old signer, and starts none. */
  static async create(cluster: TestCluster, more: Changes = {}): Promise<Reference> {
    const parent = { port: await reservePort(), ttl: 24 * hour };
    const clock = new Clock(cluster.path("clock.so"), cluster.path(`${parent.port}.clock`));
    const changes: Record<string, string> = {
      "/usr/lib/x86_64-linux-gnu/pkcs11/libthsm-pkcs11.so": cluster.module,
      "203.0.113.1": `127.0.0.1@${parent.port}`,
      "target: syslog": "target: stdout",
      // Here knotd runs as root.
      "runuser -u knot -- ": "",
      "signing-threads: 32": "signing-threads: 2",
      // The machine may be busy.
      "async-start: on": "async-start: on\n  tcp-io-timeout: 20000\n  tcp-remote-io-timeout: 20000",
      "knot takeover": "knot takeover --wait 100",
      ...more,
    };
    const second = {
      THSM_PKCS11_CONF: cluster.path("daemon", "pkcs11.conf"),
      THSM_CONFIG: join(cluster.dir, "client2", "client.toml"),
    };
    const servers = {} as Record<Role, Server>;
    for (const [role, address] of Object.entries(addresses)) {
      const port = await reservePort();
      // Knot tells by the address which signer has sent a NOTIFY.
      changes[address] =
        `127.0.0.${role === "signer2" ? 2 : 1}${role === "old" ? " -p " : "@"}${port}`;
      const env = { ...clock.env, ...(role === "signer2" && second) };
      servers[role as Role] = await Server.create(cluster, role, port, env, changes);
    }
    const { source, signer1, signer2, secondary1, secondary2, old } = servers;
    const keys = cluster.path(`${parent.port}.tar`);
    await signer1.guide("handwritten").follow("Create the TSIG keys");
    await signer1.shell(`tar -C /etc/knot -cf ${keys} .`);
    for (const server of [source, signer2, secondary1, secondary2, old])
      await server.shell(`tar -C /etc/knot -xf ${keys}`);
    await source.guide("handwritten").follow("Configure the source");
    await source.guide("knot").follow("Create a zone");
    for (const signer of [signer1, signer2])
      await signer.guide("handwritten").follow("Configure a signer");
    await signer2.guide("handwritten").follow("Configure the second signer");
    await signer2.shell(String.raw`sed -i -e '/^    key:/a\    via: 127.0.0.2' \
      -e '/^  listen:/a\  listen: 127.0.0.1@${signer2.port}' /etc/knot/knot.conf`);
    const ports = [secondary1.port, secondary2.port];
    const reference = new Reference(
      servers,
      clock,
      await startResolver(cluster, clock, ports, parent),
    );
    await reference.configureSecondaries();
    return reference;
  }

  /** Follows the page for a new zone. */
  static async start(cluster: TestCluster, more: Changes = {}): Promise<Reference> {
    const reference = await Reference.create(cluster, more);
    const { source, signer1, signer2 } = reference.servers;
    for (const server of [source, ...reference.secondaries]) await server.start();
    await reference.boot(signer1);
    await signer1.guide("setup").follow("Activate the first signer");
    await reference.boot(signer2);
    await reference.replaceDs();
    await reference.wait(660);
    return reference;
  }

  get standby(): Server {
    return this.active === this.servers.signer2 ? this.servers.signer1 : this.servers.signer2;
  }

  get secondaries(): Server[] {
    return [this.servers.secondary1, this.servers.secondary2];
  }

  async close(): Promise<void> {
    await Promise.all(Object.values(this.servers).map((server) => server.kill()));
  }

  async configureSecondaries(changes: Changes = {}): Promise<void> {
    for (const server of this.secondaries) {
      const own = { "198.51.100.1": `127.0.0.1@${server.port}`, ...changes };
      await server.guide("handwritten", own).follow("Configure the secondaries");
      if (server.knotd !== undefined) await server.shell("knotc reload");
    }
  }

  async boot(signer: Server): Promise<void> {
    await signer.start();
    signer.startWatch();
    await this.reportOf(signer);
  }

  /** The report of a round that begins after this call, and meets the condition. */
  async reportOf(signer: Server, isMet: (report: Report) => boolean = () => true): Promise<Report> {
    const startMs = Number(await signer.shell("date +%s%3N"));
    const file = `/proc/${signer.knotd?.pid}/root/var/lib/knot/thsm/status.json`;
    let report: Report | undefined;
    await until("the service has reported", async () => {
      report = JSON.parse(await readFile(file, "utf8").catch(() => "{}")) as Report;
      return report.timeMs > startMs && isMet(report);
    }).catch((cause: unknown) => {
      throw new Error(`the last report is ${JSON.stringify(report)}`, { cause });
    });
    return report as Report;
  }

  /** Waits until neither signer has a problem. */
  async inStep(): Promise<void> {
    for (const signer of [this.active, this.standby]) {
      await signer.attempt("knotc -b zone-refresh example.com");
      await this.reportOf(signer, (report) => !hasProblem(report));
    }
  }

  async takeOver(section: string = "Take over"): Promise<void> {
    await this.standby.guide("standby").follow(section);
    this.active = this.standby;
    await this.update();
  }

  /** Follows a section on the active signer. Its `sleep` moves the clock. */
  async follow(page: string, title: string, changes: Changes = {}): Promise<void> {
    const guide = this.active.guide(page, { ...changes, "sleep ": "sh nap " });
    const file = guide.path("seconds");
    await writeFile(
      guide.path("nap"),
      "echo $1 >seconds; while [ -s seconds ]; do sleep 0.05; done",
    );
    await writeFile(file, "");
    let hasEnded = false;
    await Promise.all([
      guide.follow(title).finally(() => (hasEnded = true)),
      until(title, async () => {
        const seconds = await readFile(file, "utf8");
        if (seconds !== "")
          await this.check()
            .then(() => this.wait(Number(seconds)))
            .finally(() => writeFile(file, ""));
        return hasEnded;
      }),
    ]);
    await this.update();
  }

  /** The DS record of the KSK that waits for the parent. */
  async waitingDs(): Promise<string | undefined> {
    return /\sIN\s+CDS\s+(\d.*)/.exec(
      await dig(this.servers.secondary1.port, "example.com CDS"),
    )?.[1];
  }

  async replaceDs(): Promise<void> {
    await this.resolver.delegate(
      (await this.waitingDs()) ?? expect.fail("the zone has no CDS record"),
    );
  }

  /** The tags of the keys that a server publishes. */
  async tags(role: "KSK" | "ZSK", server: Server = this.servers.secondary1): Promise<string[]> {
    const keys = await dig(server.port, "example.com DNSKEY +rrcomments");
    return Array.from(
      keys.matchAll(new RegExp(`; ${role};.*key id = (\\d+)`, "g")),
      ([, tag = ""]) => tag,
    );
  }

  /** Adds a name at the source. Its TTL is 0, so the resolver's cache cannot hide its loss. */
  async register(): Promise<void> {
    this.#names.push(`update${this.#updates}.example.com TXT`);
    await this.servers.source.shell(`knotc -b zone-begin example.com
      knotc zone-set example.com update${this.#updates++} 0 TXT registered
      knotc -b zone-commit example.com`);
  }

  /** Keeps the checks of a long test short. */
  forgetUpdates(): void {
    this.#names = [];
  }

  async update(): Promise<void> {
    await this.register();
    await this.check();
  }

  /** The resolver fills its cache shortly before the end, when the next step is most dangerous. */
  async wait(seconds: number): Promise<void> {
    for (const part of seconds > hour ? [seconds - 600, 600] : [seconds]) {
      this.clock.advanceTo(this.clock.now + part);
      await this.check();
    }
  }

  /** Waits until the secondaries have what the active signer makes of the source's data, and then asks the resolver. */
  async check(): Promise<void> {
    const running = this.secondaries.filter((server) => server.knotd !== undefined);
    await until("the secondaries have the active signer's zone", async () => {
      // This saves Knot's delay before a NOTIFY, and the retry of a transfer whose TSIG time a jump has invalidated.
      const { code, text } = await this.active.attempt(
        "knotc -b zone-refresh example.com; knotc zone-status example.com",
      );
      if (code !== 0 || /pending|running/.test(text)) return false;
      await Promise.all(running.map((one) => one.attempt("knotc -b zone-refresh example.com")));
      const versions = await Promise.all([this.active, ...running].map((one) => this.soaAt(one)));
      return new Set(versions).size === 1;
    });
    await this.judge();
    await this.onValid?.();
  }

  /** @throws if a secondary has had another zone with this serial */
  async soaAt(server: Server): Promise<string> {
    const { text } = await server.attempt("knotc zone-read example.com @");
    const soa = text.match(/ SOA .*/g)?.join("\n") ?? "";
    if (!this.secondaries.includes(server)) return soa;
    const serial = / SOA \S+\. \S+ (\d+)/.exec(soa)?.[1] ?? "";
    expect(soa, `serial ${serial}`).to.equal(this.#contents.get(serial) ?? soa);
    this.#contents.set(serial, soa);
    return soa;
  }

  /** @throws unless the resolver authenticates the zone and every update */
  async judge(): Promise<void> {
    await this.resolver.validate();
    const names = this.#names;
    if (names.length === 0) return;
    const answers = await dig(this.resolver.port, ...names);
    expect(answers.match(/ ad; QUERY: 1, ANSWER: [1-9]/g) ?? [], answers).to.have.length(
      names.length,
    );
  }

  /** The steps of a rollover on whichever signer is active at each. */
  stepsOf(role: "KSK" | "ZSK"): Record<string, () => Promise<void>> {
    const published = (): Promise<void> => this.follow("knot", `Roll the ${role}`);
    const next = (): Promise<void> => this.wait(rolloverStep);
    if (role === "ZSK") return { published, active: next, removed: next };
    return {
      published,
      // The resolver fetches the old DS record just before the parent replaces it.
      ready: () => this.wait(25 * hour),
      submitted: () => this.replaceDs(),
      confirmed: () => this.wait(660).then(() => this.wait(rolloverStep)),
      removed: () => this.wait(23 * hour + 60),
    };
  }

  async roll(role: "KSK" | "ZSK", afterStep?: (name: string) => Promise<void>): Promise<void> {
    const [old] = await this.tags(role);
    for (const [name, step] of Object.entries(this.stepsOf(role))) {
      await step();
      await this.update();
      await afterStep?.(name);
    }
    expect(await this.tags(role))
      .to.have.length(1)
      .and.not.include(old);
  }
}
