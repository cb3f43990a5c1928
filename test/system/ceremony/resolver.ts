/** @module A signed parent zone `com.`, and an Unbound that trusts only that zone's key. All traffic stays on loopback. */
import { spawn } from "node:child_process";
import { createWriteStream } from "node:fs";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { TestCluster } from "../../support/dev-cluster.js";
import { reservePort } from "../../support/ports.js";
import { run, succeed } from "../../support/run.js";
import { until } from "../../support/until.js";
import type { Clock } from "./clock.js";

export interface Resolver {
  readonly port: number;
  readonly log: () => string;
  /** Replaces a child's DS records. Each line is the RDATA of one. */
  readonly delegate: (ds: string, child?: string) => Promise<void>;
  /** Returns the RDATA of the zone's CDS record. @throws unless the resolver authenticates all answers */
  readonly validate: () => Promise<string>;
}

/** Each question is a name and a type. */
export async function dig(port: number, ...questions: string[]): Promise<string> {
  const flags = [
    "-r",
    "@127.0.0.1",
    "-p",
    `${port}`,
    "+dnssec",
    "+nosplit",
    "+nocookie",
    "+time=20",
    "+tries=5",
  ];
  return (await run("dig", [...flags, ...questions.flatMap((one) => one.split(" "))])).text;
}

export async function startResolver(
  cluster: TestCluster,
  clock: Clock,
  zonePort: number | readonly number[],
  parent?: { readonly port: number; readonly ttl: number },
  children: readonly string[] = ["example"],
): Promise<Resolver> {
  const [port, parentPort] = [await reservePort(), parent?.port ?? (await reservePort())];
  const dir = cluster.path(`resolver-${port}`);
  const [knotConf, unboundConf] = [join(dir, "knot.conf"), join(dir, "unbound.conf")];
  const parentZone = `$TTL ${parent?.ttl ?? "1d"}\n@ SOA ns hostmaster 1 1h 15m 1w 1h\n@ NS ns\nns A 127.0.0.1\n${children.map((one) => `${one} NS ns\n`).join("")}`;
  const dsRecords = new Map<string, string>();
  await mkdir(dir);
  await writeFile(join(dir, "com.zone"), parentZone);
  await writeFile(knotConf, parentSettings(dir, parentPort));
  cluster.adopt(spawn("knotd", ["-c", knotConf], { stdio: "ignore" }));
  await until("the parent is signed", async () =>
    (await dig(parentPort, "com. SOA")).includes("RRSIG"),
  );
  await writeFile(
    join(dir, "anchor"),
    (await succeed("keymgr", ["-c", knotConf, "com", "ds"])).stdout,
  );
  await writeFile(
    unboundConf,
    resolverSettings(dir, port, {
      ".": parentPort,
      "com.": parentPort,
      ...Object.fromEntries(children.map((one) => [`${one}.com.`, zonePort])),
    }),
  );
  const unbound = cluster.adopt(
    spawn("unbound", ["-d", "-c", unboundConf], { env: { ...cluster.env, ...clock.env } }),
  );
  let log = "";
  unbound.stderr.pipe(createWriteStream(join(dir, "unbound.log")));
  unbound.stderr.on("data", (chunk: Buffer) => (log += chunk.toString("utf8")));
  await until("Unbound serves", () => log.includes("start of service"));
  return {
    port,
    log: () => log,
    async delegate(ds, child = "example") {
      dsRecords.set(child, ds.replaceAll(/^.+$/gm, `${child} DS $&`) + "\n");
      await writeFile(join(dir, "com.zone"), [parentZone, ...dsRecords.values()]);
      await succeed("knotc", ["-c", knotConf, "-b", "zone-reload", "com"]);
    },
    async validate() {
      // A new name needs a fresh signature, which must fit the cached DNSKEY RRset.
      const answers = await dig(
        port,
        "www.example.com A",
        `n${clock.now}.example.com A`,
        "example.com CDS",
      );
      const authenticated = answers.match(/status: (NOERROR|NXDOMAIN).*\n;; flags:[ a-z]* ad\b/g);
      if (authenticated?.length === 3) return /\sIN\s+CDS\s+(\d.*)/.exec(answers)?.[1] ?? "";
      throw new Error(
        `the zone does not validate at ${new Date(1000 * clock.now).toISOString()}:\n${answers}${log}`,
      );
    },
  };
}

/** The parent keeps the real time, so its signatures must outlast the test's year. */
function parentSettings(dir: string, port: number): string {
  return `server:
  rundir: ${dir}
  listen: 127.0.0.1@${port}
log:
  - target: ${dir}/parent.log
    any: info
database:
  storage: ${dir}
policy:
  - id: lasting
    rrsig-lifetime: 1000d
    zsk-lifetime: 0
zone:
  - domain: com
    storage: ${dir}
    zonefile-sync: -1
    zonefile-load: difference-no-serial
    journal-content: all
    dnssec-signing: on
    dnssec-policy: lasting
`;
}

function resolverSettings(
  dir: string,
  port: number,
  stubs: Record<string, number | readonly number[]>,
): string {
  const zones = Object.entries(stubs).map(
    ([name, at]) =>
      `stub-zone:\n  name: "${name}"\n${[at]
        .flat()
        .map((one) => `  stub-addr: 127.0.0.1@${one}\n`)
        .join("")}`,
  );
  return `server:
  interface: 127.0.0.1@${port}
  outgoing-interface: 127.0.0.1
  # Other tests have reserved ports in this range.
  outgoing-port-avoid: 0-32767
  do-ip6: no
  do-not-query-localhost: no
  username: ""
  chroot: ""
  pidfile: ""
  directory: "${dir}"
  use-syslog: no
  val-log-level: 2
  trust-anchor-file: anchor
  trust-anchor-signaling: no
  aggressive-nsec: no
  # A second attempt could fetch fresh keys, and so hide a wait that was too short.
  val-max-restart: 0
  harden-algo-downgrade: yes
  # No tolerance for expired signatures, and much for slow servers.
  val-sig-skew-min: 0
  val-sig-skew-max: 0
  infra-cache-min-rtt: 10000
  unknown-server-time-limit: 10000
${zones.join("")}`;
}
