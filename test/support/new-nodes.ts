/** @module Further nodes for a development cluster that runs, the way that docs/operate/members.md tells it; and their operators. */
import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { createIdentity } from "../../src/cli/enroll.js";
import type { ShownRedeal } from "../../src/identity/approvals/requests.js";
import type { Action } from "../../src/identity/approvals/verdict.js";
import type { TestCluster } from "./dev-cluster.js";
import { until } from "./until.js";
import { currentMembers } from "../../src/admin/dev/layout.js";
import { majorityOf } from "../../src/base/util/threshold.js";
import { parseBundle } from "../../src/deployment/bundle.js";
import { codeOfHash, proposalHash } from "../../src/identity/roster-change.js";
import { AdminConsole } from "./console.js";

/**
 * Lets nodes into the cluster, and starts them; signing goes on. `retire`: those that have burnt down. The change is by
 * hand only if too few nodes are left to approve it.
 */
export async function addNodes(
  cluster: TestCluster,
  names: readonly string[],
  retire: readonly string[] = [],
): Promise<void> {
  const { dir, processes } = cluster;
  const { parties, roster } = await currentMembers(dir);
  const staying = parties.flatMap(({ name }) => (retire.includes(name) ? [] : name));
  const parts = [];
  for (const name of names) {
    const created = await createIdentity({ role: "node", name, out: join(dir, "nodes", name) });
    parts.push(created.publicPart);
  }
  const change = (nodes: number, ...words: string[]): Promise<unknown> =>
    cluster.thsmJson(
      "cluster",
      "change",
      "--dir",
      dir,
      `--threshold=${majorityOf(nodes)}`,
      ...words,
    );
  const retiring = retire.map((name) => `--retire=${name}`);
  if (staying.length < roster!.quorum) {
    await change(staying.length + names.length, ...retiring, ...parts);
    for (const name of [...names, ...staying]) {
      await processes.stop(name);
      await startServing(cluster, name);
    }
    if (await processes.stop("pkcs11d")) await cluster.startDaemon();
    return;
  }
  for (const [i, name] of names.entries()) {
    await change(staying.length + 1, "--wait=0", ...retiring.splice(0), parts[i]!);
    await admit(cluster, name, staying);
    staying.push(name);
  }
}

/** The administrators of `approvers` approve the pending proposal. Its new node joins and starts. */
export async function admit(
  cluster: TestCluster,
  name: string,
  approvers: readonly string[],
): Promise<void> {
  const [bundle, at] = [join(cluster.dir, "cluster.bundle"), join(cluster.dir, "nodes", name)];
  const hash = proposalHash(parseBundle(await readFile(bundle, "utf8"), bundle).file.proposal!);
  for (const node of approvers)
    await (await AdminConsole.open(configOf(cluster, node))).approveRoster(hash);
  const place = ["--dir", at, "--state", join(at, "data"), "--no-services"];
  await cluster.thsmJson("join", bundle, ...place, "--code", codeOfHash(hash));
  await startServing(cluster, name);
}

/** Starts a node that does not run, and waits until it serves. */
export function startServing(cluster: TestCluster, name: string): Promise<void> {
  return untilLogged(cluster, name, '"serving"', () => cluster.startNode(name));
}

/** Has nats-server read its configuration again, and waits until it has applied it. */
export async function reloadNats(cluster: TestCluster): Promise<void> {
  const pid = await cluster.pidOf("nats");
  await untilLogged(cluster, "nats", "Reloaded server configuration", () =>
    process.kill(pid, "SIGHUP"),
  );
}

/** Runs `action`, and waits until the process logs `text` after that. */
export async function untilLogged(
  cluster: TestCluster,
  name: string,
  text: string,
  action: () => unknown,
): Promise<void> {
  // A new node has no log yet.
  const earlier = (await cluster.log(name).catch(() => "")).length;
  await action();
  await until(`${name} logs ${text}`, async () =>
    (await cluster.log(name)).includes(text, earlier),
  );
}

/** It burns down. */
export async function destroyNode(cluster: TestCluster, name: string): Promise<void> {
  await cluster.kill(name);
  await rm(join(cluster.dir, "nodes", name, "data"), { recursive: true });
}

/** What the operator of a node is asked, once there is a wish with this reason. `config`: its node.toml. */
export async function shownAt(config: string, reason: string): Promise<ShownRedeal> {
  const console = await AdminConsole.open(config);
  let shown: ShownRedeal | undefined;
  await until(`${config} has a wish`, async () => {
    // A node that was never up has no console yet.
    const { redeals } = await console.state().catch(() => ({ redeals: [] }));
    shown = redeals.find((one) => one.reason === reason);
    return shown !== undefined;
  });
  if (shown === undefined) throw new TypeError("unreachable");
  return shown;
}

export async function sayAt(
  config: string,
  reason: string,
  verdict: Action = "approve",
): Promise<void> {
  const { hash } = await shownAt(config, reason);
  await (await AdminConsole.open(config)).submit(hash, verdict);
}

/** Operators who approve whatever they are shown, until the signal. */
export async function approveAll(
  cluster: TestCluster,
  nodes: readonly string[],
  signal: AbortSignal,
): Promise<void> {
  await approveAllAt(
    nodes.map((node) => configOf(cluster, node)),
    signal,
  );
}

/** `approveAll` for nodes with these configuration files. */
export async function approveAllAt(configs: readonly string[], signal: AbortSignal): Promise<void> {
  const said = new Set<string>();
  const consoles = await Promise.all(configs.map((config) => AdminConsole.open(config)));
  while (!signal.aborted) {
    for (const [node, console] of consoles.entries()) {
      const { redeals } = await console.state().catch(() => ({ redeals: [] }));
      for (const { hash } of redeals) {
        if (said.has(`${node} ${hash}`)) continue;
        said.add(`${node} ${hash}`);
        await console.submit(hash, "approve");
      }
    }
    await sleep(100);
  }
}

export function configOf({ dir }: TestCluster, node: string): string {
  return join(dir, "nodes", node, "node.toml");
}
