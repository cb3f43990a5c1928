/**
 * @module `npm run bench -- keys` measures what many keys cost. Each result is a ratio of two measurements that take
 * turns, so that other load on the machine affects both.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { packageFolder } from "../../src/base/package.js";
import type { TestCluster } from "../../test/support/dev-cluster.js";
import { note, readFlags, tableOf } from "./command-line.js";
import { FilledCluster, type FillPlan } from "./filled-cluster.js";
import { Application, costOf, totalOf, type Calls, type Cost } from "./key-calls.js";
import { childrenMs, processorMs, quantile } from "./measure.js";
import { startBuild } from "./other-build.js";
import { measureUpgrade } from "./upgrade.js";
import { usageByKind } from "./usage.js";

const parts = ["fill", "sign", "find", "generate", "spread", "idle", "starts", "doctor"];
/** These need no second cluster with few keys. */
const ownParts = ["upgrade", "builds"];
const usage = `npm run bench -- keys [--live 2000] [--erased 1000] [--parties 5] [--dir DIR] [--builds DIR,DIR] [--only LIST]
    [--few 100] [--seconds 3] [--rounds 3] [--warm-up 10] [--idle 60]

  --live N       the P-256 keys of the large cluster
  --erased N     its keys that were destroyed and erased
  --few N        the P-256 keys of the small cluster
  --parties N    the nodes of each cluster
  --dir DIR      keeps the large cluster in this new directory, or uses the one that it holds
  --builds LIST  built checkouts or releases with which to compare a signature and a generation
  --only LIST    some of ${[...parts, ...ownParts].join(", ")}; fill measures nothing
  --seconds N    the length of one turn
  --rounds N     the number of turns; the tables show medians
  --warm-up N    how many seconds each kind of call is first repeated, so that Node.js has compiled its code
  --idle N       how many seconds the clusters idle`;

const usualFewKeys = 100;
const spreadKeys = 500;
const callers = 64;

interface Options extends FillPlan {
  readonly fewKeys: number;
  readonly dir: string | undefined;
  readonly builds: readonly string[];
  readonly only: readonly string[];
  readonly seconds: number;
  readonly rounds: number;
  readonly warmUp: number;
  readonly idle: number;
}

type Pair<T> = readonly [T, T];
type Row = readonly string[];

const flags = readFlags(
  usage,
  [
    "live",
    "erased",
    "few",
    "parties",
    "dir",
    "builds",
    "only",
    "seconds",
    "rounds",
    "warm-up",
    "idle",
  ],
  (typed): Options => ({
    live: typed.number("live", 2000, 1_000_000, usualFewKeys),
    fewKeys: typed.number("few", usualFewKeys, usualFewKeys, 1),
    erased: typed.number("erased", 1000, 1_000_000, 0),
    parties: typed.number("parties", 5, 7, 3),
    dir: typed.text("dir"),
    builds: typed.list("builds", "").filter((one) => one !== ""),
    only: typed.list("only", [...parts, ...ownParts].join(), [...parts, ...ownParts]),
    seconds: typed.number("seconds", 3, 600),
    rounds: typed.number("rounds", 3, 100),
    warmUp: typed.number("warm-up", 10, 600, 0),
    idle: typed.number("idle", 60, 3600),
  }),
);
if (flags !== undefined) {
  if (flags.only.some((one) => parts.includes(one))) await compareSizes(flags);
  if (flags.only.includes("upgrade")) await measureUpgrade(flags, flags.dir);
  if (flags.only.includes("builds"))
    for (const build of flags.builds) await compareBuilds(flags, build);
}

async function compareSizes(options: Options): Promise<void> {
  const { live, erased, fewKeys, parties, dir, only } = options;
  const few = new FilledCluster({ live: fewKeys, erased: 0, parties });
  const many = new FilledCluster({ live, erased, parties });
  try {
    await many.fill(dir);
    if (only.every((one) => one === "fill" || ownParts.includes(one))) return;
    note("starting the large cluster");
    await many.start();
    await few.fill();
    await few.start();
    const pair = [few, many] as const;
    const head = [`${parties} nodes`, `${fewKeys} keys`, `${live} live, ${erased} erased`, "Ratio"];
    const print = (rows: readonly Row[]): void => {
      if (rows.length > 0) console.log(`${tableOf(head, rows)}\n`);
    };
    const firstPeaks = await peaksOf(pair, "first start");
    note("restarting the nodes and daemons from their snapshots");
    for (const one of pair) {
      await Promise.all(one.nodes.map((node) => one.restartNode(node)));
      await one.restartDaemon();
      one.scrape();
    }
    const applications = await both(pair, ({ cluster }) => Application.start(cluster));
    print(await measureCalls(applications, options));
    if (only.includes("spread")) await compareSpread(applications[1], options);
    if (only.includes("idle")) print([await measureIdle(pair, options)]);
    print([...firstPeaks, ...(await peaksOf(pair, "restart and calls"))]);
    await both(applications, (one) => one.stop());
    for (const one of pair) one.stopScraping();
    if (only.includes("starts")) print(await measureStarts(pair, options));
    if (only.includes("doctor")) print(await measureDoctor(pair, options));
  } finally {
    await Promise.all([few.close(), many.close()]);
  }
}

async function measureCalls([few, many]: Pair<Application>, options: Options): Promise<Row[]> {
  const { fewKeys } = options;
  const rows: Row[] = [];
  const add = async (name: string, calls: Calls, ofMany: Calls = calls): Promise<void> => {
    if (!options.only.includes(calls.action)) return;
    rows.push(await compareCalls(name, [few, calls], [many, ofMany], options));
  };
  await add("A signature", { action: "sign", keys: fewKeys });
  const search = { action: "find", keys: fewKeys } as const;
  await add("A search by id", search, { ...search, keys: options.live });
  await add("A generation", { action: "generate" });
  return rows;
}

async function compareSpread(application: Application, options: Options): Promise<void> {
  const keys = Math.min(spreadKeys, options.live);
  const calls = { action: "sign", threads: callers } as const;
  const row = await compareCalls(
    "A signature",
    [application, calls],
    [application, { ...calls, keys }],
    options,
  );
  console.log(`${tableOf([`${callers} callers`, "1 key", `${keys} keys`, "Ratio"], [row])}\n`);
}

async function measureIdle(pair: Pair<FilledCluster>, { idle }: Options): Promise<Row> {
  note(`idling for ${idle} s`);
  const minutes = sleep(1000 * idle, idle / 60);
  const costs = await both(pair, ({ cluster }) => costOf(cluster, {}, () => minutes));
  return costRow("An idle minute", costs);
}

async function peaksOf(pair: Pair<FilledCluster>, when: string): Promise<Row[]> {
  const [few, many] = await both(pair, ({ cluster }) => usageByKind(cluster.processes));
  return Object.entries({ nodes: "a node", pkcs11d: "the daemon" }).map(([kind, name]) =>
    rowOf(`Peak MiB of ${name}, ${when}`, [Number(few.peaks[kind]), Number(many.peaks[kind])]),
  );
}

async function measureStarts(pair: Pair<FilledCluster>, { rounds }: Options): Promise<Row[]> {
  const spentBy = async ({ cluster }: FilledCluster, name: string): Promise<number> =>
    await processorMs(await cluster.pidOf(name));
  return await timeAll(pair, rounds, {
    "Restart of a node": async (one) => [await one.restartNode("n1"), await spentBy(one, "n1")],
    "Restart of the daemon": async (one) => [
      await one.restartDaemon(),
      await spentBy(one, "pkcs11d"),
    ],
    "`thsm status`": (one) => withChildren(() => one.status()),
  });
}

/** Every run is a first one: it finds only the snapshots of the services. */
function measureDoctor(pair: Pair<FilledCluster>, { rounds }: Options): Promise<Row[]> {
  const first =
    (config: string, command: string) =>
    (one: FilledCluster): Promise<Pair<number>> =>
      withChildren(() => one.firstRun(config, command));
  return timeAll(pair, rounds, {
    "First `thsm doctor` on a node": first("nodes/n1/node.toml", "doctor"),
    "First `thsm doctor` on a client": first("client/client.toml", "doctor"),
    "First `thsm status` on a node": first("nodes/n1/node.toml", "status"),
    "First `thsm status` on a client": first("client/client.toml", "status"),
  });
}

async function withChildren(elapsedMs: () => Promise<number>): Promise<Pair<number>> {
  const before = await childrenMs();
  return [await elapsedMs(), (await childrenMs()) - before];
}

/** Each of `starts` returns the elapsed time and the CPU time. */
async function timeAll(
  pair: Pair<FilledCluster>,
  rounds: number,
  starts: Record<string, (one: FilledCluster) => Promise<Pair<number>>>,
): Promise<Row[]> {
  const rows: Row[] = [];
  for (const [name, start] of Object.entries(starts)) {
    note(name);
    const turns = await inTurns(pair, rounds, start);
    for (const [index, unit] of ["ms", "CPU ms"].entries()) {
      const of = (times: Pair<number>): number => times[index] ?? NaN;
      rows.push(rowOf(`${name}, ${unit}`, [median(turns[0], of), median(turns[1], of)]));
    }
  }
  return rows;
}

/** Both clusters are new, and have the default settings. */
async function compareBuilds(options: Options, build: string): Promise<void> {
  note(`starting clusters of ${build} and of this build`);
  const clusters: TestCluster[] = [];
  const start = async (folder: string): Promise<Application> => {
    const cluster = await startBuild(folder, options.parties);
    clusters.push(cluster);
    const application = await Application.start(cluster);
    await application.call({ action: "generate", first: 0 });
    return application;
  };
  try {
    const [other, own] = [await start(build), await start(packageFolder)];
    const rows: Row[] = [];
    const kinds = { "One caller's signature": "sign", "A generation": "generate" } as const;
    for (const [name, action] of Object.entries(kinds))
      rows.push(await compareCalls(name, [other, { action }], [own, { action }], options));
    console.log(`${tableOf([`${options.parties} nodes`, build, "This build", "Ratio"], rows)}\n`);
  } finally {
    await Promise.all(clusters.map((one) => one.close()));
  }
}

async function compareCalls(
  name: string,
  first: readonly [Application, Calls],
  second: readonly [Application, Calls],
  { seconds, rounds, warmUp }: Options,
): Promise<Row> {
  note(name);
  for (const [application, calls] of [first, second]) await application.call(calls, warmUp);
  const turns = await inTurns([first, second], rounds, ([one, calls]) => one.cost(calls, seconds));
  const typical = (costs: readonly Cost[]): Cost =>
    costs.find((one) => totalOf(one) === median(costs, totalOf)) ?? {};
  return costRow(name, [typical(turns[0]), typical(turns[1])]);
}

async function inTurns<T, Result>(
  [first, second]: Pair<T>,
  rounds: number,
  measure: (one: T) => Promise<Result>,
): Promise<Pair<Result[]>> {
  const results: Pair<Result[]> = [[], []];
  for (let round = 0; round < rounds; round++) {
    results[0].push(await measure(first));
    results[1].push(await measure(second));
  }
  return results;
}

function both<T, Result>(
  [first, second]: Pair<T>,
  of: (one: T) => Promise<Result>,
): Promise<Pair<Result>> {
  return Promise.all([of(first), of(second)]);
}

function median<T>(all: readonly T[], of: (one: T) => number): number {
  return quantile(all.map(of), 0.5);
}

function costRow(name: string, costs: Pair<Cost>): Row {
  for (const cost of costs) {
    const kinds = Object.keys(cost).toSorted();
    note(`  CPU ms: ${kinds.map((kind) => `${kind} ${shown(cost[kind] ?? NaN)}`).join(", ")}`);
  }
  return rowOf(`${name}, CPU ms`, [totalOf(costs[0]), totalOf(costs[1])]);
}

function rowOf(name: string, [first, second]: Pair<number>): Row {
  return [name, shown(first), shown(second), (second / first).toFixed(2)];
}

function shown(value: number): string {
  return value < 100 ? value.toPrecision(3) : value.toFixed(0);
}
