/** @module `npm run bench -- signers` measures what a reload and a takeover cost on one of two signers with many zones. */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Control } from "../../src/knot/control.js";
import {
  secondaryConfig,
  signerConfig,
  sourceConfig,
  type Layout,
} from "../../src/knot/generate.js";
import { readLastReport } from "../../src/knot/report.js";
import { TestCluster, thsmProgram } from "../../test/support/dev-cluster.js";
import { reservePort } from "../../test/support/ports.js";
import { succeed } from "../../test/support/run.js";
import { until } from "../../test/support/until.js";
import { note, readFlags, tableOf } from "./command-line.js";

const usage = `npm run bench -- signers [--zones 500,5000] [--keys files] [--against DIR]

  --zones LIST    the numbers of zones, each with its own P-256 keys
  --keys KIND     files, or cluster for a development cluster of three nodes
  --against DIR   also time a takeover with this build's command and module,
                  and one with those of the checkout in DIR

The source, one secondary and the signer run on loopback. The other signer is dead.`;

const longestMs = 3_600_000;
const zoneFile =
  "$TTL 1h\n@ SOA ns.example. host 1 1h 15m 1w 1h\n@ NS ns.example.\nwww A 192.0.2.2\n";

const options = readFlags(usage, ["zones", "keys", "against"], (typed) => ({
  counts: typed.numbers("zones", "500,5000", 20_000),
  usesCluster: typed.list("keys", "files", ["files", "cluster"]).includes("cluster"),
  against: typed.text("against"),
}));

async function secondsOf(action: () => Promise<unknown>): Promise<string> {
  const startMs = performance.now();
  await action();
  return ((performance.now() - startMs) / 1000).toFixed(1);
}

async function configure(cluster: TestCluster, count: number, usesCluster: boolean): Promise<void> {
  const [source, signer, peer, secondary] = (
    await Promise.all([1, 2, 3, 4].map(() => reservePort()))
  ).map((port) => `127.0.0.1@${port}`) as [string, string, string, string];
  const layout: Layout = {
    listen: signer,
    peer,
    source: [source],
    secondary: [secondary],
    parent: [source],
    catalog: [],
    zone: Array.from({ length: count }, (_, index) => `z${index}.example`),
    policy: usesCluster ? {} : { keystore: "", "signing-threads": "" },
    storage: cluster.path("signer"),
    keystore: `pkcs11:token=dns;pin-source=${cluster.dir}/client/pin ${cluster.module}`,
  };
  const keys = await Promise.all(
    ["source", "signers", "secondaries"].map(
      async (name) => [name, (await succeed("keymgr", ["-t", name])).text] as const,
    ),
  );
  const own = (listen: string, dir: string, text: string): string =>
    `server:\n  listen: ${listen}\ndatabase:\n  storage: ${dir}\n${text.replace(/^  - id: (to-sign|signed)$/m, `$&\n    file: ${dir}/z\n    zonefile-sync: -1`)}`;
  const texts = {
    source: own(
      source,
      cluster.path("source"),
      `${sourceConfig(layout)}  - domain: example\n    file: ${cluster.path("source", "z")}\n`,
    ),
    secondary: own(secondary, cluster.path("secondary"), secondaryConfig(layout)),
    // Key files need no protection from Knot's crash with several workers.
    signer: signerConfig(layout, usesCluster ? 30_406 : 30_508, undefined),
  };
  for (const [name, text] of Object.entries(texts)) {
    const dir = cluster.path(name);
    await mkdir(join(dir, "thsm"), { recursive: true });
    for (const [key, secret] of keys) await writeFile(join(dir, `${key}.tsig`), secret);
    const common = `server:\n  rundir: ${dir}\n  tcp-io-timeout: 20000\nlog:\n  - target: ${dir}/log\n    any: warning\n`;
    await writeFile(join(dir, "knot.conf"), common + text);
  }
  await writeFile(cluster.path("source", "z"), zoneFile);
}

async function measure(
  cluster: TestCluster,
  count: number,
  against: string | undefined,
): Promise<unknown[]> {
  const start = (program: string, ...args: string[]): ChildProcess =>
    cluster.adopt(spawn(program, args, { env: cluster.env, stdio: "ignore" }));
  const [dir, control] = [
    cluster.path("signer"),
    Control.atSocket(cluster.path("signer", "knot.sock")),
  ];
  const paths = ["--socket", join(dir, "knot.sock"), "--knot-config", join(dir, "knot.conf")];
  const takeOver = (program: string): Promise<unknown> =>
    // Without its service, the command ends with 3.
    succeed(
      "sh",
      [
        "-c",
        '"$@" | grep "without its service"',
        "sh",
        process.execPath,
        program,
        "knot",
        "takeover",
        "--wait",
        "3000",
        ...paths,
      ],
      { env: cluster.env, timeoutMs: longestMs },
    );
  const isIdle = async (): Promise<boolean> => {
    const { text } = await control.attempt("zone-status");
    return text !== "" && !/running|pending/.test(text);
  };
  // Knot generates the keys by itself, which is the quickest way to a signer in service.
  const config = await readFile(join(dir, "knot.conf"), "utf8");
  await writeFile(join(dir, "knot.conf"), config.replace("manual: on", "manual: off"));
  start("knotd", "-c", cluster.path("source", "knot.conf"));
  const knotd = start("knotd", "-c", join(dir, "knot.conf"));
  note(`signing ${count} zones`);
  const loaded = async (): Promise<string[]> => {
    const { text } = await control.attempt("zone-status", "+serial");
    return text.match(/(?<=^\[)z\d+\.example\.(?=\] serial: \d)/gm) ?? [];
  };
  const awaitZones = async (): Promise<void> => {
    while ((await loaded()).length < count) await sleep(2000);
  };
  await awaitZones();
  await writeFile(join(dir, "knot.conf"), config);
  await control.run("reload");
  const claims = (await loaded()).map((zone) => ({ zone, serial: 0 }));
  await writeFile(
    join(dir, "thsm/state.json"),
    JSON.stringify({ version: 1, isActive: true, claims, lists: [] }),
  );
  start("knotd", "-c", cluster.path("secondary", "knot.conf"));

  const service = start(process.execPath, thsmProgram, "knot", "watch", ...paths);
  const { pid } = service;
  const nextRound = async (): Promise<void> => {
    const sinceMs = Date.now();
    await until(
      "the service has reported",
      async () => ((await readLastReport(join(dir, "thsm")))?.timeMs ?? 0) > sinceMs,
      longestMs,
    );
  };
  const ticks = async (): Promise<number> =>
    (await readFile(`/proc/${pid}/stat`, "utf8"))
      .split(" ")
      .slice(13, 17)
      .reduce((sum, one) => sum + Number(one), 0);
  note(`the service's first round took ${await secondsOf(nextRound)} s`);
  await nextRound();
  const before = await ticks();
  await nextRound();
  const round = ((await ticks()) - before) / 100;
  const pauses = [];
  for (const _ of [1, 2, 3]) {
    await until("Knot is idle", isIdle, longestMs);
    pauses.push(
      await secondsOf(async () => {
        await control.run("reload");
        await until(
          "transfers resume",
          async () => (await control.attempt("conf-read", "template")).text.includes("notify"),
          longestMs,
        );
      }),
    );
    note(`transfers paused for ${pauses.at(-1)} s`);
    await nextRound();
  }
  const [, peak] = /VmHWM:\s+(\d+)/.exec(await readFile(`/proc/${pid}/status`, "utf8")) ?? [];
  await stop(service);

  const timeTakeover = async (program: string): Promise<string> => {
    // This makes it a standby again.
    const file = join(dir, "thsm/state.json");
    const { lists } = JSON.parse(await readFile(file, "utf8"));
    await writeFile(file, JSON.stringify({ version: 1, isActive: false, claims: [], lists }));
    await control.run("reload");
    await until("Knot has reloaded", isIdle, longestMs);
    const seconds = await secondsOf(() => takeOver(program));
    note(`the takeover took ${seconds} s`);
    return seconds;
  };
  const takeovers = [];
  if (against !== undefined) {
    takeovers.push(await timeTakeover(thsmProgram));
    await stop(knotd);
    const module = resolve(against, "dist/module/libthsm-pkcs11.so");
    await writeFile(join(dir, "knot.conf"), config.replace(cluster.module, module));
    start("knotd", "-c", join(dir, "knot.conf"));
    await awaitZones();
    takeovers.push(await timeTakeover(resolve(against, "dist/programs/thsm.js")));
  }
  const memory = Math.round(Number(peak) / 1024);
  return [count, pauses.join(", "), round, memory, takeovers.join(" against ")];
}

async function stop(child: ChildProcess): Promise<void> {
  child.kill();
  await once(child, "exit");
}

if (options !== undefined) {
  const rows = [];
  for (const count of options.counts) {
    const cluster = await TestCluster.start({ parties: 3, threshold: 2 });
    try {
      await configure(cluster, count, options.usesCluster);
      rows.push(await measure(cluster, count, options.against));
    } finally {
      await cluster.close();
    }
  }
  console.log(
    tableOf(
      [
        "zones",
        "pauses after a reload (s)",
        "CPU time of a round (s)",
        "the service's peak memory (MiB)",
        "takeover (s)",
      ],
      rows,
    ),
  );
}
