/**
 * @module `npm run bench -- zones` makes Knot create and sign many small zones, with the recommended cluster and with SoftHSM2.
 * It then rolls all ZSKs while a node is replaced. It fails if a call fails, a zone is invalid or the audit has a finding.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../src/client/index.js";
import { silentLogger } from "../../src/base/log.js";
import { developmentLimits } from "../../src/streams/layout/settings.js";
import { Knot } from "../../test/support/knot.js";
import { BenchCluster } from "./bench-cluster.js";
import { buildOf } from "./builds.js";
import { note, readFlags, tableOf } from "./command-line.js";
import { guidePolicy } from "./guide-policy.js";
import { totalOf } from "./key-calls.js";
import { ManyZones } from "./many-zones.js";
import { processorMs } from "./measure.js";
import { zonesToOvertake } from "./overtaking.js";
import { replaceNode } from "./replace-node.js";
import { createSoftHsm, softHsmHelp } from "./softhsm.js";

const parts = ["softhsm", "rollover"];
const usage = `npm run bench -- zones [--zones 500] [--only ${parts.join()}] [--threads N] [--workers N]

  --zones N    each has a KSK and a ZSK of its own
  --only LIST  what follows the signing: the rollover with the replacement of a node, and the comparison with SoftHSM2; or "none"
  --threads N  Knot's signing-threads with the cluster; by default as in thsm knot setup. SoftHSM2 gets one
  --workers N  Knot's background-workers with the cluster; by default one for each core

It runs the knotd in PATH. On Debian 12, it first builds Debian 13's.
${softHsmHelp}`;

/** Twice what a zone's three keys, their moves and one destruction take in THSM_KEY. */
const keyBytesPerZone = 250_000;
/** Two signings and the steps of a rollover, with room to spare. */
const signaturesPerZone = 100;
/** Concurrent generations fail at random in SoftHSM2 (its issue 573), and a second worker does not make it sign faster. */
const softHsmWorkers = 1;

interface Step {
  readonly name: string;
  readonly token: string;
  readonly zones: number;
  readonly msPerZone: number;
  /** Of knotd and the cluster. */
  readonly processorMsPerZone: number;
}

interface Options {
  readonly zones: number;
  readonly only: readonly string[];
  /** 0 selects the default. */
  readonly threads: number;
  readonly workers: number;
}

const options = readFlags(usage, ["zones", "only", "threads", "workers"], (typed) => ({
  zones: typed.number("zones", 500, 100_000, 2),
  only: typed.list("only", parts.join(), [...parts, "none"]),
  threads: typed.number("threads", 0, 1024, 0),
  workers: typed.number("workers", 0, 255, 0),
}));
if (options !== undefined) await measure(options);

async function measure({ zones, only, workers, ...given }: Options): Promise<void> {
  const build = await buildOf();
  const threads = given.threads || Number(guidePolicy["signing-threads"]);
  const cluster = await BenchCluster.start(build, {
    signatures: zones * signaturesPerZone,
    keyBytes: developmentLimits.keys + zones * keyBytesPerZone,
  });
  try {
    const parallelism = { threads, ...(workers > 0 && { workers }) };
    const knot = new ManyZones(cluster, "knot", cluster, zones, parallelism);
    const [created, signed] = await createAndSign(knot, cluster);
    console.log(
      `${await cluster.describe()}\nKnot ${await Knot.version()}, signing-threads: ${threads}\n`,
    );
    print([created, signed]);
    if (only.includes("rollover")) {
      const name = "Roll the ZSK, and replace a node";
      print([await timed(name, knot, cluster, () => rollAndReplace(knot, cluster))]);
      await requireMoved(cluster, 2 * zones);
      note(`validated ${await knot.validate()} signatures`);
    }
    await knot.stop();
    note("auditing");
    const text = await cluster.thsm("audit", "verify", "--as", cluster.hosts.auditorConfig);
    if (!/^0 findings/m.test(text)) throw new Error(text);
    console.log("No call failed, every zone is valid, and the audit is clean.\n");
    if (!only.includes("softhsm")) return;
    await cluster.down();
    const others = await measureSoftHsm(cluster, zones);
    print(others.flat());
    const [few, many] = others.map(([, again]) => again);
    if (few !== undefined && many !== undefined) console.log(verdict(signed, few, many));
  } finally {
    await cluster.close();
  }
}

/** Without `cluster`, the token is SoftHSM2's. */
async function createAndSign(knot: ManyZones, cluster?: BenchCluster): Promise<[Step, Step]> {
  await knot.start();
  const created = await timed("Create", knot, cluster, () => knot.untilCreated());
  // Knot 3.2 opens its control socket after it has loaded the zones.
  await sleep(1000);
  const signed = await timed("Sign again", knot, cluster, () => knot.signAgain());
  note(`validated ${await knot.validate()} signatures`);
  return [created, signed];
}

/** With a quarter of the zones and with all, which shows how its time grows. */
async function measureSoftHsm(cluster: BenchCluster, zones: number): Promise<[Step, Step][]> {
  const steps: [Step, Step][] = [];
  for (const count of [Math.ceil(zones / 4), zones]) {
    const token = await createSoftHsm(cluster.path(`softhsm-${count}`));
    const knot = new ManyZones(cluster, `knot-${count}`, token, count, { workers: softHsmWorkers });
    steps.push(await createAndSign(knot));
    await knot.stop();
  }
  return steps;
}

async function timed(
  name: string,
  { pid, zones: { length: zones } }: ManyZones,
  cluster: BenchCluster | undefined,
  work: () => Promise<void>,
): Promise<Step> {
  const token = cluster === undefined ? "SoftHSM2" : "Threshold HSM";
  note(`${name}: ${zones} zones, ${token}`);
  if (pid === undefined) throw new Error("knotd did not start");
  const spent = async (): Promise<number> =>
    (await processorMs(pid)) + totalOf((await cluster?.usage())?.processors ?? {});
  const [before, beganMs] = [await spent(), performance.now()];
  await work();
  const spentMs = (await spent()) - before;
  const msPerZone = (performance.now() - beganMs) / zones;
  return { name, token, zones, msPerZone, processorMsPerZone: spentMs / zones };
}

async function rollAndReplace(knot: ManyZones, cluster: BenchCluster): Promise<void> {
  await Promise.all([
    knot.rollZsks().then(() => note("all ZSKs are rolled")),
    replaceNode(cluster).then(() => note("the node is replaced")),
  ]);
}

/** Knot destroys the old ZSKs shortly after the rollover. */
async function requireMoved(cluster: BenchCluster, count: number): Promise<void> {
  const client = await connect({ configFile: cluster.hosts.clientConfig, log: silentLogger });
  try {
    let [before, changedMs] = ["", performance.now()];
    for (; ; await sleep(2000)) {
      const keys = await client.keys("dns");
      const lacking = keys.filter((key) => key.lacking.length > 0).length;
      if (keys.length === count && lacking === 0) return;
      const text = `the token has ${keys.length} keys for ${count}, and ${lacking} lack a share`;
      if (text !== before) [before, changedMs] = [text, performance.now()];
      const lacks = new Set(keys.flatMap((key) => key.lacking));
      if (performance.now() - changedMs > 300_000)
        throw new Error(`${text} on ${[...lacks].join(", ")}`);
    }
  } finally {
    await client.close();
  }
}

function verdict(ours: Step, few: Step, many: Step): string {
  const ratio = ours.msPerZone / many.msPerZone;
  const text = `Signing again takes ${ratio.toFixed(2)} times as long as with SoftHSM2.`;
  if (ratio <= 1) return text;
  const zones = zonesToOvertake(ours.msPerZone, few, many);
  return zones === undefined
    ? `${text} SoftHSM2's time per zone did not grow, so an estimate needs more zones.`
    : `${text} By extrapolation, the cluster is faster from about ${zones} zones on.`;
}

function print(steps: readonly Step[]): void {
  const head = ["Step", "Token", "Zones", "Seconds", "ms per zone", "CPU ms per zone"];
  const rows = steps.map(({ name, token, zones, msPerZone, processorMsPerZone }) => [
    name,
    token,
    zones,
    ...[(zones * msPerZone) / 1000, msPerZone, processorMsPerZone].map((one) => one.toFixed(1)),
  ]);
  console.log(`${tableOf(head, rows)}\n`);
}
