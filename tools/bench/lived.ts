/**
 * @module `npm run bench -- lived` measures generations and idle time on the recommended cluster with many keys, and
 * optionally on another build's cluster in turns.
 */
import { basename, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { temporaryDir, type BenchCluster } from "./bench-cluster.js";
import { buildOf } from "./builds.js";
import { note, readFlags } from "./command-line.js";
import { Application, totalOf, type Cost } from "./key-calls.js";
import { startLived } from "./lived-cluster.js";
import { middleOf } from "./measure.js";
import { callKinds, costTable, ratioLegend } from "./tables.js";
import { inTurns, measureIdle, measureMemory, ofEach, ownName, type Clusters } from "./turns.js";

const parts = ["fill", "series", "alone", "idle"];
const usage = `npm run bench -- lived [--compare COMMIT] [--live 500] [--dir DIR] [--only LIST] [--rounds 5] [--series 10]
                         [--aftermath 12] [--warm-up 20] [--idle 120]

  --compare COMMIT  alternates with the cluster and the module of that commit, or of a built checkout
  --live N          the P-256 keys that each cluster first generates
  --dir DIR         keeps the filled clusters for later runs, also of a later build; do not move the directory
  --only LIST       some of ${parts.join(", ")}; fill measures nothing
  --rounds N        the number of turns of each cluster; the tables show medians
  --series N        the consecutive generations in one turn of a series
  --aftermath N     how many seconds after a lone generation count towards it
  --warm-up N       the generations before the measurements, so that Node.js has compiled its code
  --idle N          how many seconds the clusters idle; some work is done once a minute, so use a multiple of 60

Each run restarts the clusters from their state after the filling. The peak memory is measured from that restart on.`;

/** The nodes confirm a key after its generation has returned. */
const confirmationMs = 1000;

interface Options {
  readonly other: string | undefined;
  readonly live: number;
  readonly dir: string | undefined;
  readonly only: readonly string[];
  readonly rounds: number;
  readonly series: number;
  readonly aftermath: number;
  readonly warmUp: number;
  readonly idle: number;
}

type Applications = ReadonlyMap<string, Application>;

const flags = readFlags(
  usage,
  ["compare", "live", "dir", "only", "rounds", "series", "aftermath", "warm-up", "idle"],
  (typed): Options => ({
    other: typed.text("compare"),
    live: typed.number("live", 500, 100_000),
    dir: typed.text("dir"),
    only: typed.list("only", parts.join(), parts),
    rounds: typed.number("rounds", 5, 50),
    series: typed.number("series", 10, 100),
    aftermath: typed.number("aftermath", 12, 600),
    warmUp: typed.number("warm-up", 20, 1000, 0),
    idle: typed.number("idle", 120, 3600),
  }),
);
if (flags !== undefined) await main(flags);

async function main(options: Options): Promise<void> {
  const { other, live, only, dir = temporaryDir() } = options;
  const clusters = new Map<string, BenchCluster>();
  try {
    if (other !== undefined) {
      const build = await buildOf(other);
      const name = `other-${basename(build.folder).slice(0, 12)}-${live}`;
      clusters.set(other, await startLived(build, live, resolve(dir, name)));
    }
    const own = await startLived(await buildOf(), live, resolve(dir, `own-${live}`));
    clusters.set(ownName, own);
    if (only.every((one) => one === "fill")) return;
    console.log(`${await own.describe()}, ${live} P-256 keys`);
    await measure(clusters, options);
  } finally {
    for (const cluster of clusters.values()) await cluster.close();
  }
}

async function measure(clusters: Clusters, options: Options): Promise<void> {
  const { only, warmUp, idle } = options;
  const applications = await ofEach(clusters, (cluster) => Application.start(cluster));
  note("warming up");
  for (const application of applications.values()) {
    // The search also waits for the login, whose check of the PIN is not part of a generation.
    await application.call({ action: "find" });
    await generate(application, warmUp);
  }
  if (only.includes("series")) console.log(`\n${await measureSeries(applications, options)}`);
  if (only.includes("alone")) console.log(`\n${await measureAlone(applications, options)}`);
  if (only.includes("idle")) console.log(`\n${await measureIdle(clusters, idle)}`);
  console.log(`\n${await measureMemory(clusters)}`);
  if (clusters.size > 1) console.log(`\n${ratioLegend}`);
}

/** A number instead of a time, so that the faster cluster does not get more keys. */
async function generate(application: Application, count: number): Promise<void> {
  for (let i = 0; i < count; i++) await application.call({ action: "generate" });
}

async function measureSeries(
  applications: Applications,
  { rounds, series }: Options,
): Promise<string> {
  const costs = await inTurns(applications, rounds, async (application, build, round) => {
    const cost = await application.costOf(async () => {
      await generate(application, series);
      return await sleep(confirmationMs, series);
    });
    note(`series, round ${round} of ${rounds}: ${totalOf(cost).toFixed(0)} CPU ms with ${build}`);
    return cost;
  });
  return costTable(`CPU ms of a generation in a series of ${series}`, costs, callKinds);
}

/** Each round has a turn for each cluster, and then an equally long time in which all idle. */
async function measureAlone(
  applications: Applications,
  { rounds, aftermath }: Options,
): Promise<string> {
  const aftermathMs = 1000 * aftermath;
  await sleep(aftermathMs);
  const idlePerMs: Map<string, Cost>[] = [];
  const turns = await inTurns(
    applications,
    rounds,
    async (application, build, round) => {
      const beganMs = performance.now();
      const cost = await application.costOf(async () => {
        await generate(application, 1);
        return await sleep(aftermathMs, 1);
      });
      note(`alone, round ${round} of ${rounds}: ${totalOf(cost).toFixed(0)} CPU ms with ${build}`);
      return { cost, spanMs: performance.now() - beganMs };
    },
    async () =>
      idlePerMs.push(
        await ofEach(applications, (one) => one.costOf(() => sleep(aftermathMs, aftermathMs))),
      ),
  );
  const [whole, aboveIdle] = [new Map<string, Cost[]>(), new Map<string, Cost[]>()];
  for (const [build, all] of turns) {
    // The median omits the work that is done once a minute, as the median of the turns does.
    const idleOf = (kind: string): number =>
      middleOf(idlePerMs.map((round) => round.get(build)?.[kind] ?? 0));
    const subtract = ({ cost, spanMs }: { cost: Cost; spanMs: number }): Cost =>
      Object.fromEntries(
        callKinds.map((kind) => [kind, (cost[kind] ?? 0) - spanMs * idleOf(kind)]),
      );
    whole.set(
      build,
      all.map(({ cost }) => cost),
    );
    aboveIdle.set(build, all.map(subtract));
  }
  const title = `CPU ms of a lone generation and the next ${aftermath} s`;
  return [
    costTable(`${title}, minus the idle cost of that time`, aboveIdle, callKinds),
    costTable(`${title}, including the idle cost`, whole, callKinds),
  ].join("\n\n");
}
