/**
 * @module A hosting provider that follows docs/guides/setup.md: a source with a catalog and dynamic updates, two signers with their
 * reports, validating secondaries, a signed parent and a caching resolver. It runs in real time, with TTLs of seconds.
 */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { faultOf } from "../../../src/health/faults.js";
import type { ClusterStatus } from "../../../src/health/index.js";
import { hasProblem, type Report } from "../../../src/knot/report.js";
import { startDaemon } from "../../../src/admin/dev/cluster.js";
import { Processes } from "../../../src/admin/dev/processes.js";
import type { TestCluster } from "../../support/dev-cluster.js";
import { reservePort } from "../../support/ports.js";
import { until } from "../../support/until.js";
import { Clock } from "../ceremony/clock.js";
import { dig, startResolver, type Resolver } from "../ceremony/resolver.js";
import { Link } from "./link.js";
import { Server } from "./server.js";

const reporter = fileURLToPath(new URL("report.js", import.meta.url));
const examples = {
  source: "192.0.2.10",
  signer1: "192.0.2.11",
  signer2: "192.0.2.12",
  secondary1: "198.51.100.1",
  secondary2: "198.51.100.2",
};
export type Role = keyof typeof examples;
export type SignerRole = "signer1" | "signer2";
const roles = Object.keys(examples) as Role[];
const signers: readonly SignerRole[] = ["signer1", "signer2"];
const hostOf = (role: Role): string =>
  ({ signer1: "127.0.0.11", signer2: "127.0.0.12" })[role as string] ?? "127.0.0.1";

export interface Options {
  /** The first labels of all zones that the test may add. */
  readonly names: readonly string[];
  /** Default: a takeover after eight seconds, and a round each second. */
  readonly watchFlags?: string;
  /** Further flags of thsm knot setup. */
  readonly setupFlags?: string;
}

export class Provider {
  readonly servers = {} as Record<Role, Server>;
  /** The zones in the catalog. */
  readonly zones: Set<string> = new Set();
  /** The resolver must authenticate these at every moment. */
  readonly secure: Set<string> = new Set();
  resolver!: Resolver;
  readonly #cluster: TestCluster;
  readonly #options: Options;
  readonly #links = new Map<string, Link>();
  /** The acknowledged updates of each zone. */
  readonly #updates = new Map<string, string[]>();
  readonly #faults: string[] = [];
  #answers = 0;
  #judging: Promise<void> | undefined;
  #isClosed = false;

  constructor(cluster: TestCluster, options: Options) {
    this.#cluster = cluster;
    this.#options = options;
  }

  /** Follows the page from top to bottom. */
  async start(...names: string[]): Promise<void> {
    await this.prepare(...names);
    await this.activate();
  }

  /** Ends with a first signer that has no keys yet. */
  async prepare(...names: string[]): Promise<void> {
    const cluster = this.#cluster;
    const ports = Object.fromEntries(
      await Promise.all(roles.map(async (one) => [one, await reservePort()])),
    );
    const parent = { port: await reservePort(), ttl: 2 };
    const addressOf = (from: Role, to: Role): string =>
      this.#links.get(`${from} ${to}`)?.address ?? `${hostOf(to)}@${ports[to]}`;
    for (const from of roles) {
      for (const to of roles.filter((one) => one !== from && `${from}${one}`.includes("signer")))
        this.#links.set(`${from} ${to}`, await Link.open(hostOf(from), hostOf(to), ports[to]));
      const changes = {
        ...Object.fromEntries(roles.map((to) => [examples[to], addressOf(from, to)])),
        "203.0.113.1": `127.0.0.1@${parent.port}`,
        "--catalog catalog.invalid": `--catalog catalog.invalid --policy dnskey-ttl=2 --policy propagation-delay=8 --policy signing-threads=2 ${this.#options.setupFlags ?? ""}`,
        "knot takeover": "knot takeover --wait 100",
      };
      const env =
        from === "signer2" ? { THSM_PKCS11_CONF: cluster.path("daemon", "pkcs11.conf") } : {};
      this.servers[from] = await Server.create(cluster, from, ports[from], env, changes);
      // The machine may be busy.
      await this.servers[from].shell(`mkdir -p /var/lib/thsm-report; cat >/etc/knot/knot.conf <<END
server:\n  rundir: /run/knot\n  tcp-io-timeout: 20000\n  tcp-remote-io-timeout: 20000
log:\n  - target: stdout\n    server: info\n    zone: info
END`);
    }
    const clock = new Clock(cluster.path("clock.so"), cluster.path(`${parent.port}.clock`));
    this.resolver = await startResolver(
      cluster,
      clock,
      [ports.secondary1, ports.secondary2],
      parent,
      this.#options.names,
    );

    const { signer1, signer2, source } = this.servers;
    const [, forSource = "", forSecondary = ""] = (
      await signer1.guide("setup").follow("Configure a signer")
    ).split(/^# On .*$/m);
    const keys = cluster.path(`${parent.port}.tar`);
    await signer1.shell(`cd /etc/knot; tar -cf ${keys} *.tsig`);
    await signer2.shell(`tar -C /etc/knot -xf ${keys}`);
    await signer2.guide("setup").follow("Configure the second signer");
    for (const role of ["source", "secondary1", "secondary2"] as const) {
      const printed = signers.reduce(
        (text, signer) => text.replace(addressOf("signer1", signer), addressOf(role, signer)),
        role === "source" ? forSource : forSecondary,
      );
      await this.servers[role].shell(`tar -C /etc/knot -xf ${keys}; cat >>/etc/knot/knot.conf <<END
server:\n  listen: 127.0.0.1@${ports[role]}\ndatabase:\n  storage: /var/lib/knot
${printed.replaceAll(/^  - (id: (to-sign|signed)|domain: .*)$/gm, "$&\n    storage: /var/lib/knot")}
END`);
    }
    await source.shell(
      String.raw`printf 'acl:\n  - id: ddns\n    action: update\ninclude: *.zones\n' >>/etc/knot/knot.conf`,
    );
    // A KSK rollover must not wait for hours. Here Knot runs as root, but the reports read its configuration as the user knot.
    for (const signer of [signer1, signer2])
      await signer.shell(
        "sed -i 's/check-interval: 10m/check-interval: 1/; s/parent-delay: 8d/parent-delay: 2/' /etc/knot/thsm.conf; chmod 755 /var/lib/knot/thsm",
      );
    for (const role of ["source", "secondary1", "secondary2"] as const)
      await this.servers[role].start();
    await this.add(...names);
    await this.boot("signer1");
    await this.reportOf("signer1", ({ zones }) => zones.length === names.length);
  }

  async activate(): Promise<void> {
    await this.servers.signer1.guide("setup").follow("Activate the first signer");
    await this.boot("signer2");
    for (const name of this.zones) await this.delegate(name);
    this.#judging = this.#judge();
    await this.inStep();
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#judging;
    await Promise.all(Object.values(this.servers).map((server) => server.kill()));
    for (const link of this.#links.values()) link.close();
  }

  /** Each starts with serial 1, also if it has existed before. */
  async add(...names: string[]): Promise<void> {
    const scripts = names.map(
      (
        name,
      ) => String.raw`printf '$TTL 2\n@ SOA ns.com. host 1 1h 15m 1w 2\n@ NS ns.com.\n' >/var/lib/knot/${name}.com.zone
        printf 'zone:\n  - domain: ${name}.com\n    template: to-sign\n    acl: ddns\n' >/etc/knot/${name}.zones`,
    );
    await this.servers.source.shell(`${scripts.join("\n")}\nknotc reload`);
    for (const name of names) this.zones.add(name);
  }

  /** The parent keeps its DS record. */
  async remove(name: string): Promise<void> {
    for (const known of [this.zones, this.secure, this.#updates]) known.delete(name);
    await this.servers.source.shell(
      `rm /etc/knot/${name}.zones; knotc reload; knotc -f zone-purge ${name}.com +orphan`,
    );
    await until(`no secondary serves ${name}`, async () =>
      (await this.#atSecondaries(`${name}.com SOA`)).every((one) => one.includes("REFUSED")),
    );
  }

  /** Gives the parent the DS record of the zone's newest KSK, and has the resolver judge the zone from then on. */
  async delegate(name: string): Promise<void> {
    await this.untilServed(name);
    const cds = await dig(this.servers.secondary1.port, `${name}.com CDS`);
    const ds = /\sIN\s+CDS\s+(\d.*)/.exec(cds)?.[1];
    await this.resolver.delegate(
      ds ??
        (await (await this.active()).shell(`keymgr ${name}.com ds | head -n 1 | cut -d ' ' -f 3-`)),
      name,
    );
    await this.untilSecure(name);
  }

  async untilServed(name: string): Promise<void> {
    await until(`the secondaries serve ${name}`, async () =>
      (await this.#atSecondaries(`${name}.com SOA`)).every((one) => one.includes("RRSIG")),
    );
  }

  async untilSecure(name: string): Promise<void> {
    await this.untilServed(name);
    await until(`${name} is secure`, async () =>
      / ad; /.test(await dig(this.resolver.port, `${name}.com SOA`)),
    );
    this.secure.add(name);
  }

  /** The tags of the keys that a secondary publishes. */
  async tags(name: string, role: "KSK" | "ZSK"): Promise<string[]> {
    const keys = await dig(this.servers.secondary1.port, `${name}.com DNSKEY +rrcomments`);
    return Array.from(
      keys.matchAll(new RegExp(`; ${role};.*key id = (\\d+)`, "g")),
      ([, tag = ""]) => tag,
    );
  }

  /** Sends the source one dynamic update for each zone. */
  async update(): Promise<void> {
    const commands = Array.from(this.zones, (name) => {
      const earlier = this.#updates.getOrInsert(name, []);
      const owner = `u${earlier.length}-${Date.now()}.${name}.com`;
      earlier.push(`${owner} TXT`);
      return `zone ${name}.com\nupdate add ${owner} 0 TXT new\nsend\n`;
    });
    await this.servers.source.shell(
      `knsupdate -v -t 20 <<END\nserver 127.0.0.1 ${this.servers.source.port}\n${commands.join("")}END`,
    );
  }

  /** Keeps the checks of a long test short. */
  forgetUpdates(): void {
    this.#updates.clear();
  }

  async hasAllUpdates(): Promise<boolean> {
    const questions = [...this.#updates.values()].flat();
    const answers = await this.#atSecondaries(...questions);
    return answers.every((text) => text.match(/\sTXT\s+"new"/g)?.length === questions.length);
  }

  /** Also fails if the resolver has ever given an answer that it had not authenticated. */
  async expectUpdates(): Promise<void> {
    await this.update();
    await until("the secondaries have every update", () => this.hasAllUpdates());
    const before = this.#answers;
    await until("the resolver has judged the zones", () => this.#answers > before + 1);
    expect(this.#faults, this.resolver.log()).to.deep.equal([]);
  }

  async boot(role: SignerRole): Promise<void> {
    if ((await this.#daemonOf(role).find("pkcs11d")) === undefined) await this.startDaemon(role);
    await this.servers[role].start();
    this.servers[role].startWatch(this.#options.watchFlags ?? "--interval 1 --takeover-after 8");
    await this.reportOf(role);
  }

  async kill(role: SignerRole): Promise<void> {
    await Promise.all([this.servers[role].kill(), this.killDaemon(role)]);
  }

  startDaemon(role: SignerRole): Promise<void> {
    const cluster = this.#cluster;
    return role === "signer1"
      ? cluster.startDaemon()
      : startDaemon(cluster.path("daemon"), this.#daemonOf(role));
  }

  async killDaemon(role: SignerRole): Promise<void> {
    await this.#daemonOf(role).kill("pkcs11d");
  }

  /** A frozen daemon neither signs nor sends pulses, like one that cannot reach NATS. */
  async freezeDaemon(role: SignerRole, isFrozen: boolean): Promise<void> {
    process.kill((await this.#daemonOf(role).find("pkcs11d"))!, isFrozen ? "SIGSTOP" : "SIGCONT");
  }

  /** Cuts or repairs both directions. */
  cut(one: Role, other: Role, isCut: boolean = true): void {
    for (const key of [`${one} ${other}`, `${other} ${one}`]) this.#links.get(key)?.cut(isCut);
  }

  /** Runs what thsm-report.timer runs. */
  async publishReport(role: SignerRole): Promise<void> {
    const client = join(
      this.#cluster.dir,
      role === "signer1" ? "client" : "client2",
      "client.toml",
    );
    await this.servers[role].shell(
      `"${process.execPath}" ${reporter} ${client} /etc/knot/knot.conf`,
    );
  }

  /** Those signers whose service runs publish a report. Returns the status then, and the warnings that would page. */
  async status(): Promise<{ status: ClusterStatus; pages: string[] }> {
    await Promise.all(
      signers.filter((one) => this.servers[one].watch).map((one) => this.publishReport(one)),
    );
    const operator = this.#cluster.env["THSM_OPERATOR_CONFIG"]!;
    const status: ClusterStatus = JSON.parse(
      (await this.#cluster.thsm("--json", "--config", operator, "status")).stdout.toString(),
    );
    return {
      status,
      pages: status.findings
        .filter((one) => faultOf(one).urgency === "page")
        .map(({ code, text }) => `${code}: ${text}`),
    };
  }

  async lastReport(role: SignerRole): Promise<Report | undefined> {
    const file = this.#cluster.path(`${role}-${this.servers[role].port}`, "data/thsm/status.json");
    return JSON.parse(await readFile(file, "utf8").catch(() => "null")) ?? undefined;
  }

  /** The report of a round that begins after this call, and meets the condition. */
  async reportOf(
    role: SignerRole,
    isMet: (report: Report) => boolean = () => true,
  ): Promise<Report> {
    const startMs = Date.now();
    let report: Report | undefined;
    await until(`${role} has reported`, async () => {
      report = await this.lastReport(role);
      return report !== undefined && report.timeMs > startMs && isMet(report);
    }).catch((cause: unknown) => {
      throw new Error(`the last report of ${role} is ${JSON.stringify(report)}`, { cause });
    });
    return report!;
  }

  /** Waits until both signers have all zones, and no problem. */
  async inStep(): Promise<void> {
    await Promise.all(
      signers.map((one) =>
        this.reportOf(
          one,
          (report) => !hasProblem(report) && report.zones.length === this.zones.size,
        ),
      ),
    );
  }

  /** The running signers that are active for some zone. */
  async activeRoles(): Promise<SignerRole[]> {
    const reports = await Promise.all(signers.map((one) => this.lastReport(one)));
    return signers.filter(
      (one, index) =>
        this.servers[one].watch && reports[index]?.zones.some(({ role }) => role === "active"),
    );
  }

  async active(): Promise<Server> {
    const [role, other] = await this.activeRoles();
    expect(other).to.equal(undefined);
    return this.servers[role!];
  }

  #daemonOf(role: SignerRole): Processes {
    return role === "signer1"
      ? this.#cluster.processes
      : new Processes(this.#cluster.path("daemon"));
  }

  #atSecondaries(...questions: string[]): Promise<string[]> {
    return Promise.all(
      [this.servers.secondary1, this.servers.secondary2].map(({ port }) => dig(port, ...questions)),
    );
  }

  /** A new name needs a fresh signature, which must fit the cached DNSKEY RRset. */
  async #judge(): Promise<void> {
    for (; !this.#isClosed; this.#answers++) {
      for (const name of this.secure) {
        const answer = await dig(this.resolver.port, `n${this.#answers}.${name}.com A`);
        if (this.secure.has(name) && !/status: NXDOMAIN.*\n;; flags:[ a-z]* ad\b/.test(answer))
          this.#faults.push(`${new Date().toISOString()} ${answer}`);
      }
      await sleep(300);
    }
  }
}
