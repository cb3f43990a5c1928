/**
 * @module `npm run bench -- zone --delegations 1000` makes Knot sign a registry's zone through the module, with the
 * recommended cluster on this machine. It reports the time, CPU time, memory and stream usage, and validates the signed zone.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { jetstreamManager, type JetStreamManager } from "@nats-io/jetstream";
import { signingThreads } from "../../src/knot/generate.js";
import { Knot, zone } from "../../test/support/knot.js";
import { BenchCluster, processKinds } from "./bench-cluster.js";
import { buildOf } from "./builds.js";
import { note, readFlags, tableOf } from "./command-line.js";
import { extrapolate } from "./extrapolation.js";
import { guidePolicy, type Policy } from "./guide-policy.js";
import { countSignatures } from "./long-run.js";
import { secureEvery, writeTldZone } from "./tld-zone.js";
import { growthPer, type KindUsage } from "./usage.js";

const denials: Readonly<Record<string, Policy>> = {
  nsec3: { nsec3: "on" },
  "opt-out": { nsec3: "on", "nsec3-opt-out": "on" },
  nsec: { nsec3: "off" },
};
const algorithms: Readonly<Record<string, Policy>> = {
  "1024": { algorithm: "rsasha256", "ksk-size": "2048", "zsk-size": "1024" },
  "2048": { algorithm: "rsasha256", "ksk-size": "2048", "zsk-size": "2048" },
  ed25519: { algorithm: "ed25519" },
  p256: { algorithm: "ecdsap256sha256" },
  p384: { algorithm: "ecdsap384sha384" },
};
/** A run is stopped at the limit only if it would take this many times as long. */
const patience = 4;
const usage = `npm run bench -- zone [--delegations 1000] [--keys 1024,2048] [--denial nsec3,opt-out,nsec] [--threads N]
                        [--compare COMMIT | --builds DIR,DIR] [--limit SECONDS]

  --delegations N   how many names the zone delegates, ${100 / secureEvery} % of them with DS
  --keys LIST       the ZSK: ${Object.keys(algorithms).join(", ")}
  --denial LIST     how it denies names: ${Object.keys(denials).join(", ")}
  --threads LIST    values of Knot's signing-threads, in turn; before 3.3.2 Knot makes one signature at a time
  --builds LIST     commits or built checkouts, which sign in this order, each with its own cluster and module
  --compare COMMIT  the same as --builds COMMIT,.
  --limit SECONDS   stops a run after this time if it would take over ${patience} times as long, and extrapolates its total.
                    The default is 120 with --compare, and otherwise 0, which lets every run finish

Knot has the policy of thsm knot setup for a large zone, except for what these flags set. Other builds get 32 threads.
It runs the knotd in PATH. On Debian 12, it first builds Debian 13's, which signs in parallel.`;

const threshold = 3;
/** After so many signatures memory should grow no more. */
const warm = 10_000;
const progressMs = 10_000;
const finished = /DNSSEC, successfully signed| error: \[/;
const minuteMs = 60_000;

interface Run {
  readonly build: string;
  readonly key: string;
  readonly denial: string;
  /** "" leaves the setting as the guide has it. */
  readonly threads: string;
}

interface Options {
  readonly delegations: number;
  readonly limit: number;
}

interface Row extends Run {
  readonly cluster: string;
  readonly isExtrapolated: boolean;
  readonly signatures: number;
  readonly seconds: number;
  /** Milliseconds of processor time a signature. */
  readonly processors: Readonly<Record<string, number>>;
  /** Bytes a signature. */
  readonly streams: Readonly<Record<string, number>>;
  /** Every ten seconds, and at the end. */
  readonly looks: readonly Look[];
}

const options = readFlags(
  usage,
  ["delegations", "threads", "keys", "denial", "builds", "compare", "limit"],
  (typed) => {
    const other = typed.text("compare");
    const threads = typed.list("threads", "");
    if (!threads.every((one) => /^([1-9]\d{0,2})?$/.test(one)))
      throw new RangeError("--threads: expected numbers from 1 to 999");
    return {
      delegations: typed.number("delegations", 1000, 10_000_000),
      threads,
      keys: typed.list("keys", "1024,2048", Object.keys(algorithms)),
      denial: typed.list("denial", "nsec3,opt-out,nsec", Object.keys(denials)),
      builds: typed.list("builds", other === undefined ? "." : `${other},.`),
      limit: typed.number("limit", other === undefined ? 0 : 120, 86_400, 0),
    };
  },
);
if (options !== undefined) {
  const rows: Row[] = [];
  for (const key of options.keys) {
    for (const denial of options.denial) {
      for (const build of options.builds) {
        for (const threads of options.threads)
          rows.push(await measure(options, { build: build || ".", key, denial, threads }));
      }
    }
  }
  console.log(`${rows[0]?.cluster}\nKnot ${await Knot.version()}\n`);
  console.log(table(options.delegations, rows));
  if (rows.some(({ isExtrapolated }) => isExtrapolated)) {
    console.log(
      "\nAn extrapolated run was stopped early, and its zone was not validated. Its time assumes that the rate of its" +
        " second half continues. --limit 0 lets it finish.",
    );
  }
}

async function measure({ delegations, limit }: Options, run: Run): Promise<Row> {
  const { key, denial, threads } = run;
  const secure = Math.ceil(delegations / secureEvery);
  // NSEC3 with opt-out denies for secure delegations only.
  const expected = secure + (denial === "opt-out" ? secure : delegations);
  note(
    `${run.build}: ${delegations} delegations, ZSK ${key}, ${denial}: some ${expected} signatures`,
  );
  const build = await buildOf(run.build);
  const policy: Policy = {
    ...guidePolicy,
    ...algorithms[key],
    ...denials[denial],
    // Earlier releases have 32 threads in their reference configuration.
    "signing-threads": threads || signingThreads[run.build === "." ? "large" : "usual"],
  };
  const cluster = await BenchCluster.start(build, { signatures: expected });
  try {
    const knot = await Knot.create(cluster, {
      kskSize: 2048,
      zskSize: 2048,
      delegations,
      policy: Object.entries(policy)
        .map((setting) => setting.join(": "))
        .join("\n    "),
      // With short timers, Knot would go through the whole zone again before the validation.
      hasDefaultTimers: true,
      writeZone: (file) => writeTldZone(file, zone, delegations),
    });
    const manager = await jetstreamManager(cluster.live.connection, { checkAPI: false });
    const signed = countSignatures(cluster.live, threshold);
    knot.start();
    // Keys are made before.
    await knot.waitFor(/DNSSEC, signing started/, 10 * minuteMs);
    const look = async (): Promise<Look> => {
      const signatures = signed();
      return { ...(await lookAt(cluster, knot, manager)), signatures };
    };
    const before = await look();
    const { looks, estimateMs } = await watch(knot, before, look, expected, 1000 * limit);
    const after = looks.at(-1) ?? before;
    const isExtrapolated = estimateMs !== undefined;
    const seconds = (estimateMs ?? after.atMs - before.atMs) / 1000;
    if (!isExtrapolated) note(`signed in ${seconds.toFixed(0)} s; validating`);
    const made = isExtrapolated ? after.signatures - before.signatures : await knot.validate();
    return {
      ...run,
      threads: policy["signing-threads"] ?? "1",
      cluster: await cluster.describe(),
      isExtrapolated,
      signatures: isExtrapolated ? expected : made,
      seconds,
      processors: growthPer(made, before.processors, after.processors),
      streams: growthPer(made, before.streams, after.streams),
      looks,
    };
  } finally {
    await cluster.close();
  }
}

/** What has been spent until now. */
interface Look extends KindUsage {
  readonly atMs: number;
  readonly streams: Readonly<Record<string, number>>;
  /** About so many, by what the nodes say of their shares. */
  readonly signatures: number;
}

async function lookAt(
  cluster: BenchCluster,
  knot: Knot,
  manager: JetStreamManager,
): Promise<Omit<Look, "signatures">> {
  const atMs = performance.now();
  const used = await cluster.usage({ knotd: knot.pid });
  const streams: Record<string, number> = {};
  for (const name of ["THSM_REQ", "THSM_SHARE", "THSM_AUDIT"]) {
    streams[name] = (await manager.streams.info(name)).state.bytes;
  }
  return { atMs, streams, ...used };
}

/** Reports progress until Knot has signed the zone. Returns early, with `estimateMs`, if the run is too slow. */
async function watch(
  knot: Knot,
  begin: Look,
  look: () => Promise<Look>,
  expected: number,
  limitMs: number,
): Promise<{ looks: Look[]; estimateMs?: number }> {
  const looks = [begin];
  for (let lastMs = begin.atMs; !finished.test(knot.logged); await sleep(50)) {
    if (!knot.isRunning) throw new Error(`knotd has ended: ${knot.logged}`);
    if (performance.now() - lastMs < progressMs) continue;
    const now = await look();
    looks.push(now);
    lastMs = now.atMs;
    const [estimateMs, elapsedMs] = [extrapolate(looks, expected), now.atMs - begin.atMs];
    const left = ((estimateMs - elapsedMs) / minuteMs).toFixed(1);
    note(
      `${now.signatures - begin.signatures} of some ${expected} signatures, ${left} minutes left`,
    );
    const isSlow = Number.isFinite(estimateMs) && estimateMs > patience * limitMs;
    if (limitMs > 0 && elapsedMs >= limitMs && isSlow) return { looks, estimateMs };
  }
  if (knot.logged.includes(" error: [")) throw new Error(knot.logged);
  return { looks: [...looks, await look()] };
}

function table(delegations: number, rows: readonly Row[]): string {
  const spenders = ["knotd", ...processKinds];
  const streams = ["THSM_REQ", "THSM_SHARE", "THSM_AUDIT"];
  const head = [
    "build",
    "delegations",
    "ZSK",
    "denial",
    "threads",
    "signatures",
    "seconds",
    "sig/s",
    "times as fast as the first",
    ...spenders.map((name) => `CPU ms/sig ${name}`),
    ...streams.map((name) => `${name} B/sig`),
    ...spenders.map((name) => `MiB ${name}: after ${warm}, last, peak`),
  ];
  const lines = rows.map((row) => {
    const { build, key, denial, signatures, seconds, processors, streams: grown, looks } = row;
    const first = rows.find((one) => one.key === key && one.denial === denial) ?? row;
    const mark = (...those: Row[]): string =>
      those.some(({ isExtrapolated }) => isExtrapolated) ? " (extrapolated)" : "";
    return [
      build,
      delegations,
      key,
      denial,
      row.threads,
      signatures,
      `${seconds.toFixed(1)}${mark(row)}`,
      (signatures / seconds).toFixed(0),
      first === row ? "-" : `${(first.seconds / seconds).toFixed(1)}${mark(first, row)}`,
      ...spenders.map((name) => processors[name]?.toFixed(2)),
      ...streams.map((name) => grown[name]?.toFixed(0)),
      ...spenders.map((name) => memoryOf(name, looks)),
    ];
  });
  return tableOf(head, lines);
}

function memoryOf(name: string, looks: readonly Look[]): string {
  const all = looks.map(({ memory }) => memory[name] ?? 0);
  const early = all[looks.findIndex(({ signatures }) => signatures >= warm)];
  return [early, all.at(-1), looks.at(-1)?.peaks[name]]
    .map((one) => one?.toFixed(0) ?? "-")
    .join(", ");
}
