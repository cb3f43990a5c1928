/** @module Further nodes for a development cluster that runs, the way that docs/members.md tells it; and their operators. */
import { rm, symlink } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { changeCluster } from "../../src/cli/cluster-change.js";
import { createIdentity } from "../../src/cli/identity.js";
import { provisionCluster } from "../../src/cli/provision.js";
import { AdminConsole, type ShownRedeal, type ConsoleVerdict } from "../../src/identity/console.js";
import type { TestCluster } from "./dev-cluster.js";
import { until } from "./until.js";

/** Lets nodes into the cluster, and starts them; signing goes on. `retire`: those that have burnt down. */
export async function addNodes(
  cluster: TestCluster,
  names: readonly string[],
  retire: readonly string[] = [],
): Promise<void> {
  const { dir, processes } = cluster;
  const known = (await processes.known()).filter((name) => /^n\d+$/.test(name));
  for (const name of names) {
    await createIdentity({ role: "node", name, out: join(dir, name) });
    await symlink(join("..", name), join(dir, "nodes", name));
  }
  const parts = names.map((name) => join(dir, name, `${name}.public.toml`));
  const threshold = Math.floor((known.length + names.length) / 2) + 1;
  await changeCluster(parts, { dir, token: [], retire, threshold });
  await reloadNats(cluster);
  const configFile = join(dir, "provisioner", "provisioner.toml");
  await provisionCluster({ configFile, waitMs: 30_000 });
  await Promise.all(names.map((name) => startServing(cluster, name)));
  for (const name of known.filter((one) => !retire.includes(one))) {
    await processes.stop(name);
    await startServing(cluster, name);
  }
  await processes.stop("pkcs11d");
  await cluster.startDaemon();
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
  verdict: ConsoleVerdict = "approve",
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
  const said = new Set<string>();
  const consoles = await Promise.all(
    nodes.map((node) => AdminConsole.open(configOf(cluster, node))),
  );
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
