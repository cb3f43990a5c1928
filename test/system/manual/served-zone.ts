/** @module The zone of docs/guides/knot.md as the public sees it: through a secondary, a signed parent and a caching Unbound. */
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import type { Report } from "../../../src/knot/report.js";
import { thsmProgram, type TestCluster } from "../../support/dev-cluster.js";
import { eventually } from "../../support/eventually.js";
import { reservePort } from "../../support/ports.js";
import { until } from "../../support/until.js";
import { Clock } from "../ceremony/clock.js";
import { dig, startResolver, type Resolver } from "../ceremony/resolver.js";
import type { Changes, Program } from "../ceremony/site.js";
import { startSecondary, type Secondary } from "../life/secondary.js";
import { Guide, type Running } from "../programs/guide.js";
import { Machine } from "../programs/machine.js";

const newerKnot = fileURLToPath(new URL("../../../../.tools/knot", import.meta.url));

/** The guide's `check-interval`, and a margin. */
export const dsCheck = 660;

export interface Signer {
  readonly port: number;
  readonly guide: (page: string, more?: Changes) => Guide;
  /** Runs a script in the guides' working directory. */
  readonly shell: (script: string) => Promise<string>;
  readonly log: () => Promise<string>;
  /** Also starts what thsm-knot-watch.service runs. */
  readonly start: () => Promise<void>;
  readonly stop: () => Promise<void>;
  /** The report of the service's next round. */
  readonly round: () => Promise<Report>;
  /** Waits until Knot has loaded the zone, and has done what is due. */
  readonly settle: () => Promise<void>;
}

/** Configures a name server, without starting it. */
async function createSigner(
  cluster: TestCluster,
  program: Program,
  clock: Clock,
  parentPort: number,
): Promise<Signer> {
  const port = await reservePort();
  const name = `signer-${port}`;
  const log = cluster.path(`${name}.log`);
  // In an outage, each of Knot's attempts takes this long.
  const env = { ...cluster.env, ...clock.env, THSM_PKCS11_TIMEOUT: "12" };
  const host = await Machine.start(cluster.path(name), env, (child) => cluster.adopt(child));
  const changes = {
    // The zone needs an ACL, and so goes into knot.conf.
    "thsm knot setup --zone example.com": `${process.execPath} ${thsmProgram} knot setup --listen 127.0.0.1@${port}`,
    "203.0.113.1": `127.0.0.1@${parentPort}`,
    // Here knotd runs as root, and drops the capability to read the files of other users.
    "knot:knot": "root:root",
    "runuser -u knot -- ": "",
  };
  const guide: Signer["guide"] = (page, more) =>
    new Guide(page, cluster, host, { ...changes, ...more }, name);
  const shell: Signer["shell"] = async (script) =>
    (
      await host.succeed("sh", ["-euc", `cd "$1"; ${script}`, "sh", guide("knot").path()])
    ).text.trim();
  await shell(`mkdir -p /run/knot /var/lib/knot; : >${log}
    for dir in /var/lib/knot /etc/knot; do mount -t tmpfs tmpfs $dir; done
    cat >/etc/knot/knot.conf <<END
server:\n  rundir: /run/knot
log:\n  - target: ${log}\n    any: debug
acl:\n  - id: secondary\n    address: 127.0.0.1\n    action: transfer
zone:\n  - domain: example.com\n    template: threshold\n    acl: secondary
END`);
  // That build looks for its configuration in /usr/local/etc.
  if (program === "Knot 3.4")
    await shell(
      `cd "${newerKnot}"; cp knotd knotc keymgr /usr/sbin; cp kzonecheck /usr/bin; ln -s /etc/knot /usr/local/etc/`,
    );
  await guide("knot").follow("Configure");
  let server: Running | undefined, watch: ChildProcess | undefined;
  const round = (): Promise<Report> => {
    const sinceMs = Date.now() + 1000 * (clock.now - Math.floor(Date.now() / 1000));
    return eventually(
      "a round of the service",
      async () => {
        const text = await shell("cat /var/lib/knot/thsm/status.json 2>/dev/null || echo {}");
        const report = JSON.parse(text) as Report;
        return report.timeMs >= sinceMs ? report : undefined;
      },
      120_000,
    );
  };
  return {
    port,
    guide,
    shell,
    log: () => readFile(log, "utf8"),
    round,
    async start() {
      const { length } = await readFile(log, "utf8");
      server = await guide("knot").start("Start");
      await until("Knot has tried to load the zone", async () =>
        /\] loaded, serial|zone event 'load' failed/.test(
          (await readFile(log, "utf8")).slice(length),
        ),
      );
      await until(
        "Knot takes commands",
        async () => (await host.run("knotc", ["status"])).code === 0,
      );
      const service = [thsmProgram, "knot", "watch", "--interval", "0.5"];
      watch = cluster.adopt(host.start(process.execPath, service));
    },
    async stop() {
      if (watch?.kill()) await once(watch, "exit");
      await server?.stop();
    },
    settle: () =>
      until("Knot has done what is due", async () => {
        const { zones } = await round();
        const status = await shell("knotc zone-status example.com");
        return zones[0]?.role === "active" && !/pending|running/.test(status);
      }),
  };
}

export class ServedZone {
  readonly active: Signer;
  readonly clock: Clock;
  readonly secondary: Secondary;
  readonly #resolver: Resolver;
  #updates = 0;

  private constructor(active: Signer, clock: Clock, secondary: Secondary, resolver: Resolver) {
    this.active = active;
    this.clock = clock;
    this.secondary = secondary;
    this.#resolver = resolver;
  }

  /** The cluster's directory must have `clock.so`. */
  static async start(cluster: TestCluster, program: Program): Promise<ServedZone> {
    const clock = new Clock(cluster.path("clock.so"), cluster.path(`${crypto.randomUUID()}.clock`));
    const parent = { port: await reservePort(), ttl: 86_400 };
    const port = await reservePort();
    const resolver = await startResolver(cluster, clock, port, parent);
    const primary = await createSigner(cluster, program, clock, parent.port);
    await primary.guide("knot").follow("Create a zone");
    await primary.start();
    await primary.settle();
    const secondary = await startSecondary(cluster, primary.port, port);
    const zone = new ServedZone(primary, clock, secondary, resolver);
    await zone.replaceDs();
    await zone.wait(dsCheck);
    return zone;
  }

  /** Gives the parent the DS record of the KSK that waits for its confirmation. */
  async replaceDs(): Promise<void> {
    const [, ds] =
      /\sIN\s+CDS\s+(\d.*)/.exec(await dig(this.secondary.port, "example.com CDS")) ?? [];
    if (ds === undefined) throw new Error("the zone has no CDS record");
    await this.delegate(ds);
  }

  /** Each line is the RDATA of a DS record. */
  delegate(ds: string): Promise<void> {
    return this.#resolver.delegate(ds);
  }

  /** The tags of the keys that the secondary publishes. */
  async tags(role: "KSK" | "ZSK"): Promise<string[]> {
    const keys = await dig(this.secondary.port, "example.com DNSKEY +rrcomments");
    return [...keys.matchAll(new RegExp(`; ${role};.*key id = (\\d+)`, "g"))].map(
      ([, tag = ""]) => tag,
    );
  }

  /** Adds a name by a dynamic update. Its TTL is 0, so the resolver's cache cannot hide its loss. */
  async update(): Promise<void> {
    await this.active.shell(`knotc zone-begin example.com
      knotc zone-set example.com update${this.#updates++} 0 TXT registered
      knotc zone-commit example.com`);
    await this.check();
  }

  async wait(seconds: number): Promise<void> {
    this.clock.advanceTo(this.clock.now + seconds);
    await this.check();
  }

  /** @throws unless the secondary accepts the active server's zone, and the resolver authenticates every update */
  async check(): Promise<void> {
    await this.active.settle();
    expect(await this.secondary.refresh(), "the secondary's refresh").to.equal(true);
    await this.#resolver.validate();
    if (this.#updates === 0) return;
    const names = Array.from(
      { length: this.#updates },
      (_, index) => `update${index}.example.com TXT`,
    );
    const answers = await dig(this.#resolver.port, ...names);
    expect(answers.match(/ ad; QUERY: 1, ANSWER: [1-9]/g) ?? [], answers).to.have.length(
      names.length,
    );
  }
}
