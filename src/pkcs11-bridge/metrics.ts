/** @module The daemon's metrics, with their names and help texts. docs/reference/metrics.md is generated from them. */
import type { ClientFigures, SigningFigures } from "../client/index.js";
import type { HsmErrorCode } from "../base/errors.js";
import {
  certificateMetric,
  counter,
  gauge,
  histogram,
  labelled,
  type Metric,
  type Sample,
} from "../base/metrics/open-metrics.js";
import { ckr } from "./ckr.js";
import type { OpName } from "./rpc/ops.js";

export interface DaemonCounters {
  readonly connections: number;
  /** Connected applications. */
  readonly programs: number;
  /** Completed calls, by op and PKCS#11 return value. */
  readonly calls: ReadonlyMap<CallOutcome, number>;
  readonly malformed: number;
}

/** The op and its return value, such as "sign 48". */
export type CallOutcome = `${OpName} ${number}`;

const ckrNames = new Map(Object.entries(ckr).map(([name, code]) => [String(code), `CKR_${name}`]));

/** `client` is undefined until the daemon has created its client. */
export function daemonMetrics(daemon: DaemonCounters, client: ClientFigures | undefined): Metric[] {
  return [
    ...metricsOfDaemon(daemon),
    ...(client === undefined ? [] : metricsOfClient(client)),
    ...(client?.signing === undefined ? [] : metricsOfSigning(client.signing)),
  ];
}

function metricsOfDaemon({ connections, programs, calls, malformed }: DaemonCounters): Metric[] {
  return [
    gauge("thsm_daemon_connections", "Open connections from PKCS#11 applications.", connections),
    gauge("thsm_daemon_programs", "Connected PKCS#11 applications.", programs),
    counter(
      "thsm_daemon_calls",
      "Completed calls from applications, by operation and PKCS#11 return value.",
      [...calls].map(([outcome, value]) => {
        const [call = "", code = ""] = outcome.split(" ");
        return { labels: { call, result: ckrNames.get(code) ?? code }, value };
      }),
    ),
    counter(
      "thsm_daemon_malformed_messages",
      "Malformed messages received on the socket of the daemon.",
      malformed,
    ),
  ];
}

function metricsOfClient({ client, isConnected, certificateEnds }: ClientFigures): Metric[] {
  return [
    gauge("thsm_client_connected", "1 if the client is connected to a NATS server.", [
      { labels: { client }, value: Number(isConnected) },
    ]),
    certificateMetric(certificateEnds),
  ];
}

/** The failures that ThsmCallsFail watches. Their counters start at 0, or `increase` would miss the first failure. */
const outageCodes: readonly HsmErrorCode[] = [
  "ERR_QUORUM_NOT_REACHED",
  "ERR_DEADLINE",
  "ERR_BROKER",
  "ERR_BROKER_UNREACHABLE",
  "ERR_STREAM_FULL",
  "ERR_COMBINE_FAILED",
  "ERR_EXPIRED",
  "ERR_AUDIT_MISMATCH",
  "ERR_INTERNAL",
];

function metricsOfSigning(figures: SigningFigures): Metric[] {
  const { nodes, stages } = figures;
  const byNode = (value: (node: SigningFigures["nodes"][number]) => number | undefined): Sample[] =>
    labelled(
      "node",
      nodes.map((one) => [one.node, value(one)]),
    );
  return [
    gauge(
      "thsm_client_spare_nodes",
      "How many more nodes may fail before some key cannot sign. A value of -1 means that one more node is needed.",
      figures.spareNodes,
    ),
    gauge(
      "thsm_client_key_spare_nodes",
      "How many more nodes may fail before the key cannot sign. Only nodes with a usable share count. At most 100 keys, those with the lowest values.",
      figures.weakestKeys.map(({ keyId: key, label, token, spare: value }) => ({
        labels: { key, label, token },
        value,
      })),
    ),
    gauge(
      "thsm_client_keys_on_retired_nodes",
      "Active keys of which a retired node still holds a valid share.",
      figures.keysOnRetiredNodes,
    ),
    gauge(
      "thsm_client_destroyed_keys",
      "Keys of all tokens that were destroyed and not revived, without session keys.",
      figures.destroyedKeys,
    ),
    gauge(
      "thsm_client_node_cluster_file_differs",
      "1 if the node's cluster.toml has other members, tokens or key settings than the client's.",
      byNode(({ node }) => Number(figures.differingNodes.includes(node))),
    ),
    histogram(
      "thsm_client_call_duration_seconds",
      "Duration of successful sign and decrypt calls.",
      [{ labels: {}, value: figures.calls }],
    ),
    histogram(
      "thsm_client_stage_duration_seconds",
      "Duration of the stages of a call: collecting valid shares (nodes) and recording the result (record).",
      labelled("stage", Object.entries(stages)),
    ),
    counter(
      "thsm_client_failures",
      "Failed sign and decrypt calls, by error code.",
      labelled(
        "code",
        new Map([...outageCodes.map((code) => [code, 0] as const), ...figures.failures]),
      ),
    ),
    gauge("thsm_client_open_calls", "Sign and decrypt calls in progress.", figures.underWay),
    gauge(
      "thsm_client_node_up",
      "1 if the client receives heartbeats from the node.",
      byNode(({ isAlive }) => Number(isAlive)),
    ),
    counter(
      "thsm_client_node_answers",
      "Answers from the node, by kind; the kind silence counts requests that timed out while other nodes answered.",
      nodes.flatMap(({ node, answers }) =>
        labelled("answer", answers).map(({ labels, value }) => ({
          labels: { node, ...labels },
          value,
        })),
      ),
    ),
    gauge(
      "thsm_client_node_culprit",
      "1 if signed messages prove that the node misbehaved.",
      byNode(({ isCulprit }) => Number(isCulprit)),
    ),
    gauge(
      "thsm_client_node_avoided",
      "1 if the client uses the node only when there is no quorum without it.",
      byNode(({ isAvoided }) => Number(isAvoided)),
    ),
    gauge(
      "thsm_client_node_clock_offset_seconds",
      "Clock of the node minus clock of the client, according to the latest heartbeat.",
      byNode(({ clockMs }) => clockMs && clockMs / 1000),
    ),
    gauge(
      "thsm_client_keys",
      "Active keys of all tokens, by epoch.",
      labelled("epoch", figures.epochs),
    ),
    counter(
      "thsm_client_refused_messages",
      "Messages that the client rejected because they were not valid answers from nodes, by error code.",
      labelled("code", figures.refused),
    ),
    gauge(
      "thsm_client_unstored_messages",
      "Messages in the outbox of the client that NATS has not stored yet.",
      figures.unstored,
    ),
  ];
}
