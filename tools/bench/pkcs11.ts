/**
 * @module `npm run bench -- pkcs11` compares the recommended cluster on this machine with SoftHSM2, which holds the whole
 * key in the application's process, and optionally with another build's cluster. One program signs through all modules
 * in turns. Run it on an idle machine.
 */
import { compile } from "../../test/support/compile.js";
import { succeed } from "../../test/support/run.js";
import { BenchCluster } from "./bench-cluster.js";
import { buildOf } from "./builds.js";
import { note, readFlags } from "./command-line.js";
import { loadTables, separateMachinesTables, type Load, type Series } from "./pkcs11-tables.js";
import {
  keyTypeOf,
  keyTypes,
  rateOf,
  signLoad,
  type KeyType,
  type LoadPlan,
  type LoadResult,
  type Token,
} from "./sign-load.js";
import { maxRate, takeTurn, type Turn } from "./sign-turn.js";
import { createSoftHsm, softHsmHelp } from "./softhsm.js";
import { countSyncs } from "./syncs.js";
import { inTurns, measureIdle, measureMemory, ofEach, ownName, type Clusters } from "./turns.js";

const usualKeys = "p256,ed25519,2048,p384";
const usage = `npm run bench -- pkcs11 [--keys ${usualKeys}] [--compare COMMIT] [--seconds 5] [--rounds 5] [--warm-up 60]
                          [--callers 1,64] [--cores 4] [--idle 60]

  --keys LIST       some of ${Object.keys(keyTypes).join(", ")}
  --compare COMMIT  alternates with the cluster and the module of that commit, or of a built checkout
  --seconds N       the length of one turn
  --rounds N        the number of turns of each module; the tables show medians
  --warm-up N       how many seconds each cluster first signs with each key, so that Node.js has compiled its code
  --callers LIST    the numbers of concurrent callers, each at most 256
  --cores N         the cores of each machine in the calculation for separate machines
  --idle N          how many seconds the idle clusters are measured at the end; 0 skips that

The syncs are counted in a separate turn, which needs strace and the permission to trace the servers.
${softHsmHelp}`;

interface Options {
  readonly keys: readonly string[];
  readonly other: string | undefined;
  readonly seconds: number;
  readonly rounds: number;
  readonly warmUp: number;
  readonly callers: readonly number[];
  readonly cores: number;
  readonly idle: number;
}

interface Setup {
  readonly clusters: Clusters;
  readonly softHsm: Token;
  readonly program: string;
}

const flags = readFlags(
  usage,
  ["keys", "compare", "seconds", "rounds", "warm-up", "callers", "cores", "idle"],
  (typed) => ({
    keys: typed.list("keys", usualKeys, Object.keys(keyTypes)),
    other: typed.text("compare"),
    seconds: typed.number("seconds", 5, 600),
    rounds: typed.number("rounds", 5, 100),
    warmUp: typed.number("warm-up", 60, 600, 0),
    callers: typed.numbers("callers", "1,64", 256),
    cores: typed.number("cores", 4, 256),
    idle: typed.number("idle", 60, 3600, 0),
  }),
);
if (flags !== undefined) await main(flags);

async function main(options: Options): Promise<void> {
  const { keys, other, callers, cores, seconds, rounds, warmUp, idle } = options;
  const secondsPerKey = warmUp + callers.length * (rounds + 1) * seconds;
  const room = { signatures: keys.length * secondsPerKey * maxRate };
  const clusters = new Map<string, BenchCluster>();
  try {
    if (other !== undefined)
      clusters.set(other, await BenchCluster.start(await buildOf(other), room));
    const own = await BenchCluster.start(await buildOf(), room);
    clusters.set(ownName, own);
    const softHsm = await createSoftHsm(own.path("softhsm"));
    const setup = { clusters, softHsm, program: own.path("sign-load") };
    await compile("tools/bench/sign-load.c", setup.program);
    const loads = [];
    for (const type of keys.map(keyTypeOf)) {
      await generateKeys(setup, type);
      loads.push(...(await measureKey(setup, type, options)));
    }
    console.log(`${await own.describe()}\n\n${loadTables(loads)}`);
    // Latency limits one caller, and CPU time does not.
    const parallel = loads.filter((load) => load.callers > 1);
    if (parallel.length > 0) console.log(`\n${separateMachinesTables(parallel, cores)}`);
    if (idle > 0) console.log(`\n${await measureIdle(clusters, idle)}`);
    console.log(`\n${await measureMemory(clusters)}`);
  } finally {
    for (const cluster of clusters.values()) await cluster.close();
  }
}

async function generateKeys(setup: Setup, type: KeyType): Promise<void> {
  note(`${type.name}: generating the keys`);
  // Not through the daemon, which would search for the next RSA key's primes during the measurement.
  await ofEach(setup.clusters, (cluster) =>
    cluster.thsm("key", "generate", "--label", type.name, ...type.flags),
  );
  const login = ["--module", setup.softHsm.module, "--login", "--pin", "env:THSM_PIN"];
  const pair = ["--keypairgen", "--key-type", type.toolName, "--label", type.name];
  await succeed("pkcs11-tool", [...login, ...pair], { env: setup.softHsm.env });
}

async function measureKey(setup: Setup, type: KeyType, options: Options): Promise<Load[]> {
  const { seconds, warmUp, rounds } = options;
  const plans = options.callers.map((threads) => ({ type, threads, seconds }));
  note(`${type.name}: warming up`);
  // Batches and single requests run different code, so each gets a part of the time.
  for (const plan of warmUp > 0 ? plans : []) {
    for (const cluster of setup.clusters.values())
      await signLoad(setup.program, cluster, { ...plan, seconds: warmUp / plans.length });
  }
  const loads = [];
  for (const plan of plans) loads.push(await measureLoad(setup, plan, rounds));
  return loads;
}

async function measureLoad(setup: Setup, plan: LoadPlan, rounds: number): Promise<Load> {
  const { clusters, program } = setup;
  const title = `${plan.type.name}, ${plan.threads} at a time`;
  const softHsm: LoadResult[] = [];
  const measure = async (cluster: BenchCluster, build: string, round: number): Promise<Turn> => {
    const turn = await takeTurn(program, cluster, plan);
    note(`${title}, round ${round} of ${rounds}: ${rateOf(turn).toFixed(0)}/s with ${build}`);
    return turn;
  };
  // SoftHSM2 needs no warm-up, and makes thousands of signatures in a second.
  const short = { ...plan, seconds: Math.min(plan.seconds, 2) };
  const turns = await inTurns(clusters, rounds, measure, async () =>
    softHsm.push(await signLoad(program, setup.softHsm, short)),
  );
  note(`${title}: counting syncs`);
  const series: Series[] = [];
  for (const [build, cluster] of clusters) {
    const syncs = await syncsPerSignature(program, cluster, plan);
    series.push({ build, turns: turns.get(build) ?? [], syncs });
  }
  return { key: plan.type.name, callers: plan.threads, series, softHsm };
}

async function syncsPerSignature(
  program: string,
  cluster: BenchCluster,
  plan: LoadPlan,
): Promise<Series["syncs"]> {
  let signatures = 0;
  const syncs = await countSyncs(cluster.serverPids, cluster.path("trace"), async (onStart) => {
    ({ signatures } = await signLoad(program, cluster, { ...plan, onStart }));
  });
  return syncs && { all: syncs.all / signatures, consumers: syncs.consumers / signatures };
}
