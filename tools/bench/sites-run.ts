/** @module The measurements of `sites.ts`, which starts this program in its own namespaces. */
import { availableParallelism, cpus } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { findNatsServer } from "../../src/admin/dev/programs.js";
import { openMember } from "../../src/streams/members/member.js";
import { StreamReader } from "../../src/streams/access/read.js";
import { canChooseLeader } from "../../src/streams/connection/server-versions.js";
import { streamNames } from "../../src/streams/wire/subjects.js";
import { compile } from "../../test/support/compile.js";
import { FaultCluster, pkcs11Module } from "../faults/cluster.js";
import { sites } from "../faults/hosts.js";
import { pin } from "../faults/install.js";
import { ownNetwork } from "../faults/network.js";
import { buildOf, nodeVersionOf } from "./builds.js";
import { note, tableOf } from "./command-line.js";
import { keyTypeOf, signLoad, type LoadPlan, type LoadResult } from "./sign-load.js";

export interface SitesOptions {
  readonly keys: readonly string[];
  readonly roundTripMs: number;
  readonly leaders: readonly string[];
  readonly threads: number;
  readonly seconds: number;
}

const placementMs = 180_000;
/** The consumer that delivers requests to all nodes. A build with a consumer for each node lacks it. */
const sharedConsumer = `${streamNames.requests} nodes`;

const [dir = "", json = ""] = process.argv.slice(2);
const { keys, roundTripMs, leaders, threads, seconds } = JSON.parse(json) as SitesOptions;
process.stdin.on("end", () => process.exit(1)).resume();

note("starting the cluster");
const program = join(dir, "sign-load");
await compile("tools/bench/sign-load.c", program);
const network = await ownNetwork(dir);
const build = await buildOf();
const cluster = await FaultCluster.start(
  {
    dir,
    network,
    natsServer: findNatsServer(),
    storage: 8 * 2 ** 30,
    archiveSeconds: 3600,
    // The agents would undo the choice of --leaders.
    agents: { placeLeader: false },
  },
  build,
);
const { connection } = await openMember(cluster.operatorConfig);
if (leaders.includes("auto") && !canChooseLeader(connection.info?.version ?? "")) {
  note("--leaders auto needs nats-server 2.11 or later: set THSM_NATS_SERVER");
  process.exit(1);
}
const reader = new StreamReader(connection);
const env = { ...process.env, ...cluster.moduleEnv, THSM_PIN: pin };
// Every member has the same list of servers, and must find the nearest one by itself.
await network.delay(roundTripMs);
await cluster.startMembers();

await network.delay(0);
await cluster.startArchiving();
const undelayed = new Map<LoadPlan, LoadResult>();
for (const type of keys.map(keyTypeOf)) {
  note(`${type.name}: generating a key, and signing without delay`);
  await cluster.generateKey(type, type.name);
  for (const callers of new Set([1, threads])) {
    const plan = { type, threads: callers, seconds };
    undelayed.set(plan, await sign(plan));
  }
}

const rows = [];
for (const site of leaders) {
  await network.delay(0);
  await placeLeaders(site === "auto" ? "c" : site);
  await network.delay(roundTripMs);
  // The members must forget the time without delay, which a real cluster never has.
  const [first] = undelayed.keys();
  if (first === undefined) break;
  if (site === "auto") await signUntilPlaced(first);
  await sign({ ...first, threads: 8, seconds: Math.ceil(roundTripMs / 15) });
  for (const [plan, local] of undelayed) rows.push(await measure(site, plan, local));
  if (site === "auto") await cluster.setPlacement(false);
}
const machine = `${availableParallelism()} cores of ${cpus()[0]?.model}`;
const versions = `Node.js ${await nodeVersionOf(build)}, nats-server ${connection.info?.version}`;
console.log(`${machine}, ${versions}, round trip ${roundTripMs} ms\n`);
console.log(tableOf(Object.keys(rows[0] ?? {}), rows.map(Object.values)));
const peaks = Object.entries(cluster.peaks).map((entry) => entry.join(" "));
console.log(`\nPeak resident MiB: ${peaks.join(", ")}`);
process.exit(0);

function sign(plan: LoadPlan): Promise<LoadResult> {
  return signLoad(program, { module: pkcs11Module, env }, plan);
}

async function measure(
  placement: string,
  plan: LoadPlan,
  local: LoadResult,
): Promise<Record<string, unknown>> {
  note(`${plan.type.name}: ${plan.threads} at a time, with delay`);
  const count = async (): Promise<number> => (await reader.state(streamNames.requests))?.last ?? 0;
  const earlier = await count();
  const { medianMs, p99Ms, signatures, elapsedMs } = await sign(plan);
  const both = (unitMs: number, digits: number): string =>
    [medianMs, p99Ms].map((ms) => (ms / unitMs).toFixed(digits)).join(" / ");
  return {
    Key: plan.type.name,
    Callers: plan.threads,
    Placement: placement === "auto" ? "agents" : "fixed",
    Leader: await leadingSite(),
    "Consumers' leaders": await consumersSites(),
    "Median / p99, ms": both(1, 0),
    "In round trips": both(roundTripMs, 2),
    "Median without delay, ms": local.medianMs.toFixed(0),
    "Signatures/s": ((1000 * signatures) / elapsedMs).toFixed(0),
    "Inputs per request": (signatures / ((await count()) - earlier)).toFixed(1),
  };
}

async function leadingSite(): Promise<string | undefined> {
  return siteOf((await cluster.leaders()).get(streamNames.requests) ?? "");
}

async function consumersSites(): Promise<string> {
  const found = [...(await cluster.leaders())].flatMap(([name, server]) =>
    name.startsWith(`${streamNames.requests} `) ? (siteOf(server) ?? []) : [],
  );
  return [...new Set(found)].toSorted().join(", ");
}

/** Only the agents move leaders from here to the end of the measurement. */
async function signUntilPlaced(plan: LoadPlan): Promise<void> {
  note("signing until the leader of THSM_REQ has moved to the client's site");
  await cluster.setPlacement(true);
  for (const deadline = Date.now() + placementMs; (await leadingSite()) !== "a";) {
    if (Date.now() > deadline) throw new Error("the leader did not move to site a in time");
    const { maxMs } = await sign({ ...plan, threads: 8, seconds: 40 });
    note(`the slowest of these calls took ${maxMs.toFixed(0)} ms`);
  }
  for (const deadline = Date.now() + placementMs; !(await hasConsumerFollowed());) {
    if (Date.now() > deadline)
      throw new Error(`the leader of ${sharedConsumer} did not follow in time`);
    await sign({ ...plan, threads: 8, seconds: 10 });
  }
}

async function hasConsumerFollowed(): Promise<boolean> {
  await cluster.healthy();
  const found = await cluster.leaders();
  return (
    !found.has(sharedConsumer) || found.get(sharedConsumer) === found.get(streamNames.requests)
  );
}

function siteOf(server: string): string | undefined {
  return Object.keys(sites).find((site) => sites[site]?.includes(server));
}

/** Servers before 2.11 cannot be told the next leader, so each leader steps down until the right one is elected. */
async function placeLeaders(site: string): Promise<void> {
  const distant = site === "b" ? "c" : "b";
  note(`moving the leaders to site ${site}, and those of single nodes' consumers to ${distant}`);
  for (const deadline = Date.now() + placementMs; Date.now() < deadline; await sleep(700)) {
    await cluster.healthy();
    const calls = [...(await cluster.leaders())].flatMap(([name, server]) => {
      const kind = name.includes(" ") ? "CONSUMER" : "STREAM";
      const wanted = kind === "STREAM" || name === sharedConsumer ? site : distant;
      const stays = name.startsWith(streamNames.deals) || siteOf(server) === wanted;
      return stays ? [] : [`$JS.API.${kind}.LEADER.STEPDOWN.${name.replace(" ", ".")}`];
    });
    if (calls.length === 0) return;
    await Promise.allSettled(calls.map((call) => connection.request(call)));
  }
  throw new Error(`the leaders did not move to site ${site} in time`);
}
