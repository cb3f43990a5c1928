/** @module The zone of docs/guides/knot.md as the public sees it: through a secondary, a signed parent and a caching Unbound. */
import type { ChildProcess } from "node:child_process";
import { readFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { thsmProgram, type TestCluster } from "../../support/dev-cluster.js";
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
  /** Starts what thsm-knot-watch.service runs. */
  readonly watch: () => ChildProcess;
  readonly start: () => Promise<void>;
  readonly stop: () => Promise<void>;
  /** Waits until Knot has loaded the zone, and has done what is due. */
  readonly settle: () => Promise<void>;
}

/** Configures a name server, without starting it. `env` selects its clock. */
async function createSigner(
  cluster: TestCluster,
  program: Program,
  env: NodeJS.ProcessEnv,
  parentPort: number,
): Promise<Signer> {
  const port = await reservePort();
  const name = `signer-${port}`;
  const log = cluster.path(`${name}.log`);
  const host = await Machine.start(cluster.path(name), { ...cluster.env, ...env }, (child) =>
    cluster.adopt(child),
  );
  const changes = {
    "/usr/lib/x86_64-linux-gnu/pkcs11/libthsm-pkcs11.so": cluster.module,
    "203.0.113.1": `127.0.0.1@${parentPort}`,
    "parent: resolver": "parent: resolver",
    "signing-threads: 32": "",
    // Here knotd runs as root, and drops the capability to read the files of other users.
    "knot:knot": "root:root",
    "runuser -u knot -- ": "",
    "# listen:": `listen: 127.0.0.1@${port} #`,
    "\nzone:": `\nlog:\n  - target: ${log}\n    any: debug\nacl:\n  - id: secondary\n    address: 127.0.0.1\n    action: transfer\nzone:`,
    "dnssec-signing: on": "dnssec-signing: on\n    acl: secondary",
  };
  const guide: Signer["guide"] = (page, more) =>
    new Guide(page, cluster, host, { ...changes, ...more }, name);
  const shell: Signer["shell"] = async (script) =>
    (
      await host.succeed("sh", ["-euc", `cd "$1"; ${script}`, "sh", guide("knot").path()])
    ).text.trim();
  await shell(`mkdir -p /run/knot /var/lib/knot; mount -t tmpfs tmpfs /var/lib/knot; : >${log}`);
  // That build looks for its configuration in /usr/local/etc.
  if (program === "Knot 3.4")
    await shell(
      `cd "${newerKnot}"; cp knotd knotc keymgr /usr/sbin; cp kzonecheck /usr/bin; ln -s /etc/knot /usr/local/etc/`,
    );
  await guide("knot").follow("Configure");
  let server: Running | undefined;
  return {
    port,
    guide,
    shell,
    log: () => readFile(log, "utf8"),
    watch: () =>
      cluster.adopt(
        host.start(process.execPath, [thsmProgram, "knot", "watch", "--interval", "0.5"]),
      ),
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
    },
    stop: async () => await server?.stop(),
    settle: () =>
      until("Knot has done what is due", async () => {
        const status = await shell("knotc zone-status example.com");
        return /serial: \d/.test(status) && !/pending|running/.test(status);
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
    const primary = await createSigner(cluster, program, clock.env, parent.port);
    await primary.guide("knot").follow("Create a zone");
    await primary.start();
    const secondary = await startSecondary(cluster, primary.port);
    const zone = new ServedZone(
      primary,
      clock,
      secondary,
      await startResolver(cluster, clock, secondary.port, parent),
    );
    await zone.replaceDs();
    await zone.wait(dsCheck);
    return zone;
  }

  /** Gives the parent the DS record of the KSK that waits for its confirmation. */
  async replaceDs(): Promise<void> {
    const [, ds] =
      /\sIN\s+CDS\s+(\d.*)/.exec(await dig(this.secondary.port, "example.com CDS")) ?? [];
    if (ds === undefined) throw new Error("the zone has no CDS record");
    await this.#resolver.delegate(ds);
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
