/**
 * @module `npm run bench -- zones` makes Knot create and sign many small zones, with a 3-of-5 cluster and with SoftHSM2.
 * It then rolls all ZSKs while a node is replaced. It fails if a call fails, a zone is invalid or the audit has a finding.
 */
import { execFile } from "node:child_process";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { createIdentity } from "../../src/cli/enroll.js";
import { parseBundle } from "../../src/deployment/bundle.js";
import { developmentLimits } from "../../src/streams/settings.js";
import { TestCluster, thsmProgram } from "../../test/support/dev-cluster.js";
import { Knot } from "../../test/support/knot.js";
import { admit, destroyNode } from "../../test/support/new-nodes.js";
import { until } from "../../test/support/until.js";
import { note, readFlags, tableOf } from "./command-line.js";
import { costOf, totalOf } from "./key-calls.js";
import { limitsFor } from "./long-run.js";
import { ManyZones } from "./many-zones.js";
import { processorMs } from "./measure.js";
import { zonesToOvertake } from "./overtaking.js";
import { createSoftHsm, softHsmHelp } from "./softhsm.js";

const parts = ["softhsm", "rollover"];
const usage = `npm run bench -- zones [--zones 500] [--only ${parts.join()}]

  --zones N    each has a KSK and a ZSK of its own
  --only LIST  what follows the signing: the rollover with the replacement of a node, and the comparison with SoftHSM2

It runs the knotd in PATH. On Debian 12, it first builds Debian 13's.
${softHsmHelp}`;

const longestMs = 24 * 3_600_000;
/** Twice what a zone's three keys, their moves and one destruction take in THSM_KEY. */
const keyBytesPerZone = 250_000;
/** Two signings and the steps of a rollover, with room to spare. */
const signaturesPerZone = 100;
/** Concurrent generations fail at random in SoftHSM2 (its issue 573), and a second worker does not make it sign faster. */
const softHsmWorkers = 1;
const [lost, successor, approvers] = ["n2", "n6", ["n1", "n3", "n5"]];

interface Step {
  readonly name: string;
  readonly token: string;
  readonly zones: number;
  readonly msPerZone: number;
  /** Of knotd and the cluster. */
  readonly processorMsPerZone: number;
}

const options = readFlags(usage, ["zones", "only"], (typed) => ({
  zones: typed.number("zones", 500, 100_000, 2),
  only: typed.list("only", parts.join(), parts),
}));
if (options !== undefined) await measure(options.zones, options.only);

async function measure(zones: number, only: readonly string[]): Promise<void> {
  note("starting the cluster");
  const keys = developmentLimits.keys + zones * keyBytesPerZone;
  const limits = { ...limitsFor(zones * signaturesPerZone), keys };
  const cluster = await TestCluster.start({ limits });
  cluster.env["XDG_CACHE_HOME"] = cluster.path("cache");
  try {
    const knot = new ManyZones(cluster, "knot", cluster, zones);
    const [created, signed] = await createAndSign(knot, cluster);
    console.log(`Knot ${await Knot.version()}, 3 of 5 nodes\n`);
    print([created, signed]);
    if (only.includes("rollover")) {
      const name = "Roll the ZSK, and replace a node";
      print([await timed(name, knot, cluster, () => rollAndReplace(knot, cluster))]);
      await requireMoved(cluster, 2 * zones);
      note(`validated ${await knot.validate()} signatures`);
    }
    await knot.stop();
    note("auditing");
    const text = await thsm(cluster, "audit", "verify");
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
async function createAndSign(knot: ManyZones, cluster?: TestCluster): Promise<[Step, Step]> {
  await knot.start();
  const created = await timed("Create", knot, cluster, () => knot.untilCreated());
  // Knot 3.2 opens its control socket after it has loaded the zones.
  await sleep(1000);
  const signed = await timed("Sign again", knot, cluster, () => knot.signAgain());
  note(`validated ${await knot.validate()} signatures`);
  return [created, signed];
}

/** With a quarter of the zones and with all, which shows how its time grows. */
async function measureSoftHsm(cluster: TestCluster, zones: number): Promise<[Step, Step][]> {
  const steps: [Step, Step][] = [];
  for (const count of [Math.ceil(zones / 4), zones]) {
    const token = await createSoftHsm(cluster.path(`softhsm-${count}`));
    const knot = new ManyZones(cluster, `knot-${count}`, token, count, softHsmWorkers);
    steps.push(await createAndSign(knot));
    await knot.stop();
  }
  return steps;
}

async function timed(
  name: string,
  { pid, zones: { length: zones } }: ManyZones,
  cluster: TestCluster | undefined,
  work: () => Promise<void>,
): Promise<Step> {
  const token = cluster === undefined ? "SoftHSM2" : "Threshold HSM";
  note(`${name}: ${zones} zones, ${token}`);
  if (pid === undefined) throw new Error("knotd did not start");
  const [beganMs, knotBefore] = [performance.now(), await processorMs(pid)];
  const counted = (): Promise<number> => work().then(() => 1);
  const cost = cluster === undefined ? await work() : await costOf(cluster, {}, counted);
  const spentMs = totalOf(cost ?? {}) + (await processorMs(pid)) - knotBefore;
  const msPerZone = (performance.now() - beganMs) / zones;
  return { name, token, zones, msPerZone, processorMsPerZone: spentMs / zones };
}

/** Follows docs/operate/members.md. The three administrators approve the roster, and nothing else. */
async function rollAndReplace(knot: ManyZones, cluster: TestCluster): Promise<void> {
  const { dir } = cluster;
  const out = join(dir, "nodes", successor);
  const { publicPart } = await createIdentity({ role: "node", name: successor, out });
  await destroyNode(cluster, lost);
  const change = ["--dir", dir, "--replace", lost, "--lost", "--wait", `${longestMs / 60_000}`];
  const approve = async (): Promise<void> => {
    const bundle = join(dir, "cluster.bundle");
    await until("the proposal", async () => {
      return parseBundle(await readFile(bundle, "utf8"), bundle).file.proposal !== undefined;
    });
    await admit(cluster, successor, approvers);
  };
  await Promise.all([
    knot.rollZsks().then(() => note("all ZSKs are rolled")),
    thsm(cluster, "cluster", "change", ...change, publicPart).then(() => note("n2 is replaced")),
    approve(),
  ]);
}

/** Knot destroys the old ZSKs shortly after the rollover. */
async function requireMoved(cluster: TestCluster, count: number): Promise<void> {
  const client = await cluster.client();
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

/** Returns its output. It ends with the cluster, if another step fails first. */
async function thsm(cluster: TestCluster, ...words: string[]): Promise<string> {
  const limits = { env: cluster.env, timeout: longestMs, maxBuffer: Infinity };
  const running = promisify(execFile)(process.execPath, [thsmProgram, ...words], limits);
  cluster.adopt(running.child);
  const { stdout } = await running.catch((error: Error & { stdout: string }) => {
    throw new Error(`${error.message}${error.stdout}`);
  });
  return stdout;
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
