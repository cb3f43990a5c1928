/**
 * @module `npm run bench -- refreshes`: start-up times after many refreshes of one key, beside those after ten. The two
 * clusters take turns, so that other load on the machine affects both.
 */
import { truncate } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { developmentLimits } from "../../src/streams/layout/settings.js";
import { TestCluster } from "../../test/support/dev-cluster.js";
import { until } from "../../test/support/until.js";
import { note, readFlags, tableOf } from "./command-line.js";
import { processorMs, quantile } from "./measure.js";
import { addRefreshes } from "./past-refreshes.js";

const usage = `npm run bench -- refreshes [--refreshes 5000] [--starts 15]

  --refreshes N  how often the key of the second cluster is refreshed
  --starts N     how many starts of each program are measured`;
const few = 10;
const nodes = ["n1", "n2", "n3"];
const longestMs = 3_600_000;
/** Longer than a member takes to save its snapshot, and than two heartbeats. */
const settleMs = 6000;

/** Each returns the milliseconds until the program is ready: elapsed, unless its name says otherwise. */
const programs: Record<string, (cluster: TestCluster) => Promise<number>> = {
  "a node": (cluster) => startNode(cluster, "n1"),
  async "a node, processor time"(cluster) {
    await startNode(cluster, "n1");
    return await processorMs(await cluster.pidOf("n1"));
  },
  "the daemon": startDaemon,
  "`thsm status`": (cluster) => timed(() => cluster.thsm("status")),
};

const options = readFlags(usage, ["refreshes", "starts"], (typed) => ({
  refreshes: typed.number("refreshes", 5000, 1_000_000, few),
  starts: typed.number("starts", 15, 1000),
}));
if (options !== undefined) await measure(options.refreshes, options.starts);

async function measure(many: number, starts: number): Promise<void> {
  const clusters: TestCluster[] = [];
  try {
    for (const times of [many, few]) {
      const limits = { ...developmentLimits, keys: developmentLimits.keys + times * 20_000 };
      const cluster = await TestCluster.start({
        parties: 3,
        threshold: 2,
        limits,
        // `addRefreshes` writes the refresh protocol of a cluster without `[keys]`.
        dealerless: false,
      });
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

/** The last ten refreshes are real, which shows that the members have accepted the earlier ones. */
async function refresh(cluster: TestCluster, times: number): Promise<void> {
  const creator = await cluster.client();
  const { keyId } = await creator.generateKey({
    token: "dns",
    label: "bench",
    algorithm: "ed25519",
  });
  await creator.close();
  if (times > few) {
    for (const name of [...nodes, "pkcs11d"]) await cluster.processes.stop(name);
    note(`adding ${times - few} refreshes`);
    await addRefreshes(cluster, keyId, times - few);
    for (const name of nodes) {
      note(`${name} started without a snapshot in ${await startNode(cluster, name)} ms`);
    }
  }
  const client = await cluster.client();
  try {
    const hasRead = (): Promise<boolean> =>
      client.keys("dns").then(
        () => true,
        () => false,
      );
    await until("the client has read the keys", hasRead, longestMs);
    const last = (
      await client.refreshKeys({ keyIds: Array.from({ length: few }, () => keyId) })
    ).at(-1);
    if (last?.epoch !== times)
      throw new Error(`the key has epoch ${last?.epoch}: ${last?.failure}`);
  } finally {
    await client.close();
  }
}

/** By the time in the node's log, which is emptied first so that it shows only this start. */
async function startNode(cluster: TestCluster, name: string): Promise<number> {
  await cluster.processes.stop(name);
  await truncate(cluster.processes.logFile(name));
  const beganMs = Date.now();
  await cluster.startNode(name);
  const mark = '"msg":"serving"';
  await until(`${name} serves`, async () => (await cluster.log(name)).includes(mark), longestMs);
  const line = (await cluster.log(name)).split("\n").find((one) => one.includes(mark)) ?? "";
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
