/**
 * @module A client's metrics: the outcomes of its calls, and its view of the nodes. Margins are computed as in
 * `thsm status`.
 */
import { clusterDigest } from "../streams/wire/cluster-digest.js";
import { reportsOf } from "../streams/channels/heartbeats.js";
import type { Bus } from "./bus.js";
import { ClientConfig } from "./config.js";
import { censusOf } from "./metrics-census.js";
import type { SigningFigures } from "./metrics-types.js";
import { isOutOfOrder, marginsOf, isUsable } from "./keys/margins.js";

export function signingMetrics(bus: Bus): SigningFigures {
  const { client, cluster, connection, calls, health, book, keys, collector, outbox } = bus;
  const nodes = health.seen().map((one) => ({
    ...one,
    isCulprit: book.isCulprit(one.node),
    isAvoided: book.isAvoided(one.node),
  }));
  const reports = reportsOf(connection);
  const { timeoutMs } = new ClientConfig();
  const working = nodes.filter(({ node, isAlive, isHalted, isCulprit, clockMs }) => {
    // Signing assumes that nodes are alive until it has heard any of them. A margin must not.
    const alive = isAlive && clockMs !== undefined;
    const report = reports.get(node);
    const refuses = isHalted || isCulprit || isOutOfOrder(report, clockMs, timeoutMs);
    return isUsable({ node, alive, refuses, lag: report?.lag });
  });
  const isWorking = (node: string): boolean => working.some((one) => one.node === node);
  const view = { cluster, reports, isWorking, client };
  const digest = clusterDigest(cluster);
  return {
    underWay: calls.inFlight,
    calls: calls.whole,
    failures: calls.failures.all,
    stages: { nodes: calls.nodes, record: calls.record },
    nodes: nodes.filter(({ node }) => cluster.find("node", node)?.retired === false),
    ...censusOf(keys.table, view),
    get margins() {
      return marginsOf(keys.table.outlines(), view);
    },
    differingNodes: [...reports].flatMap(([node, one]) =>
      one.cluster === digest || cluster.find("node", node)?.retired === true ? [] : [node],
    ),
    refused: collector.refused,
    unstored: outbox.waiting,
  };
}
