/** @module Measures the start of a node and of a client's command without a snapshot, with an earlier release's, and with its own. */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { readCluster } from "../../src/identity/cluster.js";
import { readClientConfig } from "../../src/client/config.js";
import {
  clientSnapshotFile,
  nodeSnapshotFile,
  type SnapshotFile,
} from "../../src/streams/files/snapshot-file.js";
import type { Snapshot } from "../../src/streams/files/snapshots.js";
import { makeEarlier } from "../../test/support/earlier-snapshot.js";
import { note, tableOf } from "./command-line.js";
import { FilledCluster, type FillPlan } from "./filled-cluster.js";
import { childrenMs, processorMs } from "./measure.js";
import { dataDirOf } from "./past-keys.js";
import { usageByKind } from "./usage.js";

type File = SnapshotFile<Snapshot<unknown>>;

const head = ["CPU s", "No snapshot", "An earlier release's", "Its own", "Snapshot, MB"];
const clientFile = "client/client.toml";

export async function measureUpgrade(plan: FillPlan, kept: string | undefined): Promise<void> {
  const filled = new FilledCluster({ live: plan.live, erased: plan.erased, parties: plan.parties });
  const { cluster } = filled;
  try {
    await filled.fill(kept);
    await filled.startServer();
    const members = await readCluster(join(cluster.dir, "client", "cluster.toml"));
    const ofNode: File = nodeSnapshotFile(dataDirOf(cluster.dir, "n1"), members, "n1");
    const node = await measure("A node, until it serves", ofNode, async (isSaved) => {
      await filled.restartNode("n1");
      const ms = await processorMs(await cluster.pidOf("n1"));
      while (!(await isSaved())) await sleep(500);
      const { peaks } = await usageByKind(cluster.processes);
      note(`  peak: ${Number(peaks["nodes"]).toFixed(0)} MiB`);
      await cluster.processes.stop("n1");
      return ms;
    });
    const { name, outboxDirectory } = await readClientConfig(join(cluster.dir, clientFile));
    const ofClient: File | undefined = await clientSnapshotFile(name, members, outboxDirectory);
    if (ofClient === undefined) throw new Error("the client has no place for a snapshot");
    const client = await measure("`thsm key list`", ofClient, async () => {
      const before = await childrenMs();
      await filled.command(clientFile, ["key", "list"]);
      return (await childrenMs()) - before;
    });
    console.log(`${tableOf(head, [node, client])}\n`);
  } finally {
    await filled.close();
  }
}

/** `start` returns its CPU time, once the program has ended and `isSaved` holds. */
async function measure(
  name: string,
  file: File,
  start: (isSaved: () => Promise<boolean>) => Promise<number>,
): Promise<string[]> {
  const seconds = async (prepare?: () => Promise<void>): Promise<string> => {
    await prepare?.();
    const before = prepare ? await file.writtenMs() : 0;
    const spent = ((await start(async () => (await file.writtenMs()) > before)) / 1000).toFixed(1);
    note(`${name}: ${spent} CPU s`);
    return spent;
  };
  const full = await seconds(() => file.remove());
  // This snapshot is that of a member which has read every event, and so the largest.
  const [{ bytes = 0 } = {}, own] = [await file.read(), await seconds()];
  return [name, full, await seconds(() => makeEarlier(file)), own, (bytes / 1e6).toFixed(0)];
}
