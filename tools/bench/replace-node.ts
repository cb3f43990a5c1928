/** @module Destroys a node and replaces it, as docs/operate/members.md describes. */
import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { createIdentity } from "../../src/cli/enroll.js";
import { parseBundle } from "../../src/deployment/bundle.js";
import { codeOfHash, proposalHash } from "../../src/identity/roster-change.js";
import { AdminConsole } from "../../test/support/console.js";
import { eventually } from "../../test/support/eventually.js";
import type { BenchCluster } from "./bench-cluster.js";

const [lost, successor, approvers] = ["n2", "n6", ["n1", "n3", "n5"]];
const waitMinutes = 24 * 60;

/** Resolves when all keys have moved. The three administrators approve the roster, and nothing else. */
export async function replaceNode(cluster: BenchCluster): Promise<void> {
  const out = join(cluster.dir, successor);
  const { publicPart } = await createIdentity({ role: "node", name: successor, out });
  await cluster.hosts.service(lost).kill();
  await rm(cluster.hosts.dataOf(lost), { recursive: true });
  const change = ["--replace", lost, "--lost", "--wait", `${waitMinutes}`, publicPart];
  await Promise.all([
    cluster.thsm("cluster", "change", "--dir", cluster.path("admin"), ...change),
    admit(cluster),
  ]);
}

async function admit(cluster: BenchCluster): Promise<void> {
  const bundle = cluster.path("admin", "cluster.bundle");
  const proposed = async (): Promise<string | undefined> => {
    const { proposal } = parseBundle(await readFile(bundle, "utf8"), bundle).file;
    return proposal && proposalHash(proposal);
  };
  const hash = await eventually("the proposal", proposed, 300_000);
  for (const node of approvers)
    await (await AdminConsole.open(join(cluster.dir, node, "node.toml"))).approveRoster(hash);
  const place = ["--dir", join(cluster.dir, successor), "--state", cluster.hosts.dataOf(successor)];
  await cluster.thsm("join", bundle, ...place, "--no-services", "--code", codeOfHash(hash));
  await cluster.hosts.startNewNode(successor);
}
