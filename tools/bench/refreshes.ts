/**
 * @module `npm run bench:refreshes`: start-up times after many refreshes of one key, beside those after ten. The two
 * clusters take turns, so that other load on the machine affects both.
 */
import { truncate } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { developmentLimits } from "../../src/streams/settings.js";
import { TestCluster } from "../../test/e2e/cluster.js";
import { until } from "../../test/support/until.js";
import { note, readFlags, tableOf } from "./command-line.js";
import { quantile } from "./measure.js";

const usage = `npm run bench:refreshes -- [--refreshes 5000] [--starts 15]

  --refreshes N  how often the key of the second cluster is refreshed
  --starts N     how many starts of each program are measured`;
const few = 10;
const perCall = 100;
/** Longer than a member takes to save its snapshot, and than two heartbeats. */
const settleMs = 6000;

/** Each returns the milliseconds until the program is ready. */
const programs: Record<string, (cluster: TestCluster) => Promise<number>> = {
  "a node": startNode,
  "the daemon": startDaemon,
  "`thsm status`": (cluster) => timed(() => cluster.thsm("status")),
};

const options = readFlags(usage, ["refreshes", "starts"], (typed) => ({
  refreshes: typed.number("refreshes", 5000, 1_000_000),
  starts: typed.number("starts", 15, 1000),
}));
if (options !== undefined) await measure(options.refreshes, options.starts);

async function measure(many: number, starts: number): Promise<void> {
  const clusters: TestCluster[] = [];
  try {
    for (const times of [many, few]) {
      const limits = { ...developmentLimits, keys: developmentLimits.keys + times * 20_000 };
      const cluster = await TestCluster.start({ parties: 3, threshold: 2, limits });
      clusters.unshift(cluster);
      await refresh(cluster, times);
      // The first status replays the whole stream, and saves the snapshot for the later ones.
      const firstMs = await timed(() => cluster.thsm("status"));
      note(`the first status after ${times} refreshes took ${firstMs.toFixed(0)} ms`);
    }
    const rows = [];
    for (const [name, start] of Object.entries(programs)) {
      await sleep(settleMs);
      const times: number[][] = [[], []];
      for (let turn = 0; turn < starts; turn++) {
        for (const [index, cluster] of clusters.entries()) times[index]?.push(await start(cluster));
      }
      const [short = 0, long = 0] = times.map((all) => quantile(all, 0.5));
      rows.push([name, short.toFixed(0), long.toFixed(0), (long / short).toFixed(2)]);
    }
    console.log(tableOf(["median, ms", `${few} refreshes`, `${many} refreshes`, "ratio"], rows));
  } finally {
    for (const cluster of clusters) await cluster.close();
  }
}

async function refresh(cluster: TestCluster, times: number): Promise<void> {
  const client = await cluster.client();
  try {
    const { keyId } = await client.generateKey({
      token: "dns",
      label: "bench",
      algorithm: "ed25519",
    });
    for (let epoch = 0; epoch < times;) {
      const keyIds = Array.from({ length: Math.min(perCall, times - epoch) }, () => keyId);
      const last = (await client.refreshKeys({ keyIds })).at(-1);
      if (last === undefined || last.failure !== undefined) throw new Error(last?.failure);
      ({ epoch } = last);
      note(`${epoch} of ${times} refreshes`);
    }
  } finally {
    await client.close();
  }
}

/** By the time in the node's log, which is emptied first so that it shows only this start. */
async function startNode(cluster: TestCluster): Promise<number> {
  await cluster.processes.stop("n1");
  await truncate(cluster.processes.logFile("n1"));
  const beganMs = Date.now();
  await cluster.startNode("n1");
  const mark = '"msg":"serving"';
  await until("n1 serves", async () => (await cluster.log("n1")).includes(mark));
  const line = (await cluster.log("n1")).split("\n").find((one) => one.includes(mark)) ?? "";
  return Date.parse((JSON.parse(line) as { time: string }).time) - beganMs;
}

/** Until an application sees the key. */
async function startDaemon(cluster: TestCluster): Promise<number> {
  await cluster.processes.stop("pkcs11d");
  return await timed(async () => {
    await cluster.startDaemon();
    const { text } = await cluster.run("pkcs11-tool", "--module", cluster.module, "--list-objects");
    if (!text.includes("bench")) throw new Error(text);
  });
}

async function timed(action: () => Promise<unknown>): Promise<number> {
  const beganMs = performance.now();
  await action();
  return performance.now() - beganMs;
}
