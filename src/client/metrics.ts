/**
 * @module A client's metrics: the outcomes of its calls, and its view of the nodes. Margins are computed as in
 * `thsm status`.
 */
import { clusterDigest } from "../streams/cluster-digest.js";
import { reportsOf } from "../streams/heartbeats.js";
import type { Bus } from "./bus.js";
import { ClientConfig } from "./config.js";
import type { KeyCensus } from "./metrics-census.js";
import type { SigningFigures } from "./metrics-types.js";
import { isOutOfOrder, marginsOf, type KeyMargin } from "./status/margins.js";
import { isUsable } from "./status/health.js";

const maxWeakestKeys = 100;

export async function signingMetrics(bus: Bus, census: KeyCensus): Promise<SigningFigures> {
  await census.update();
  const { cluster, connection, calls, health, book, keys, collector, outbox } = bus;
  const nodes = health.seen().map((one) => ({
    ...one,
    isCulprit: book.isCulprit(one.node),
    isAvoided: book.isAvoided(one.node),
  }));
  const reports = reportsOf(connection);
  const { timeoutMs } = new ClientConfig();
  const client = cluster.byKeyId(bus.identity.keyId)?.name;
  const working = nodes.filter(({ node, isAlive, isHalted, isCulprit, clockMs }) => {
    // Signing assumes that nodes are alive until it has heard any of them. A margin must not.
    const alive = isAlive && clockMs !== undefined;
    const report = reports.get(node);
    const refuses = isHalted || isCulprit || isOutOfOrder(report, clockMs, timeoutMs);
    return isUsable({ node, alive, refuses, lag: report?.lag });
  });
  const isWorking = (node: string): boolean => working.some((one) => one.node === node);
  const view = { cluster, reports, isWorking, client };
  const marginsFor = (keyIds: Iterable<string>): KeyMargin[] =>
    marginsOf(
      [...keyIds].flatMap((keyId) => keys.record(keyId) ?? []),
      view,
    );
  // Keys of one group have the same margin, unless a node's report names them.
  const named = new Set(
    [...reports.values()].flatMap((one) => [...one.missing, ...one.unrecorded]),
  );
  const candidates = marginsFor(named);
  let keysOnRetiredNodes = 0;
  for (const group of census.groups.values()) {
    const sample: string[] = [];
    for (const keyId of group)
      if (!named.has(keyId) && sample.push(keyId) === maxWeakestKeys) break;
    candidates.push(...marginsFor(sample));
    const [first = ""] = group;
    if (marginsFor([first])[0]?.lacking.some(({ cause }) => cause === "retired"))
      keysOnRetiredNodes += group.size;
  }
  const weakestKeys = candidates.toSorted((a, b) => a.spare - b.spare).slice(0, maxWeakestKeys);
  const digest = clusterDigest(cluster);
  return {
    underWay: calls.inFlight,
    calls: calls.whole,
    failures: calls.failures.all,
    stages: { nodes: calls.nodes, record: calls.record },
    nodes: nodes.filter(({ node }) => cluster.find("node", node)?.retired === false),
    spareNodes: weakestKeys[0]?.spare,
    get margins() {
      return marginsOf(
        keys.select(({ state }) => state === "active"),
        view,
      );
    },
    weakestKeys,
    keysOnRetiredNodes,
    destroyedKeys: census.destroyed.size,
    differingNodes: [...reports].flatMap(([node, one]) =>
      one.cluster === digest || cluster.find("node", node)?.retired === true ? [] : [node],
    ),
    epochs: new Map([...census.epochs].map(([epoch, { size }]) => [epoch, size])),
    refused: collector.refused,
    unstored: outbox.waiting,
  };
}
