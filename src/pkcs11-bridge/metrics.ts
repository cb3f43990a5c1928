/** @module The daemon's metrics, with their names and help texts. docs/reference/metrics.md is generated from them. */
import type { ClientFigures, SigningFigures } from "../client/index.js";
import type { HsmErrorCode } from "../errors.js";
import { labelled, type Metric } from "../metrics/open-metrics.js";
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
    {
      name: "thsm_daemon_connections",
      type: "gauge",
      help: "Open connections from PKCS#11 applications.",
      samples: connections,
    },
    {
      name: "thsm_daemon_programs",
      type: "gauge",
      help: "Connected PKCS#11 applications.",
      samples: programs,
    },
    {
      name: "thsm_daemon_calls",
      type: "counter",
      help: "Completed calls from applications, by operation and PKCS#11 return value.",
      samples: [...calls].map(([outcome, value]) => {
        const [call = "", code = ""] = outcome.split(" ");
        return { labels: { call, result: ckrNames.get(code) ?? code }, value };
      }),
    },
    {
      name: "thsm_daemon_malformed_messages",
      type: "counter",
      help: "Malformed messages received on the socket of the daemon.",
      samples: malformed,
    },
  ];
}

function metricsOfClient({ client, isConnected, certificateEnds }: ClientFigures): Metric[] {
  return [
    {
      name: "thsm_client_connected",
      type: "gauge",
      help: "1 if the client is connected to a NATS server.",
      samples: [{ labels: { client }, value: Number(isConnected) }],
    },
    {
      name: "thsm_certificate_end_timestamp_seconds",
      type: "gauge",
      help: "Expiry time of a certificate for the NATS connection, in seconds since 1970.",
      samples: Object.entries(certificateEnds).map(([certificate, ms]) => ({
        labels: { certificate },
        value: ms / 1000,
      })),
    },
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
  return [
    {
      name: "thsm_client_spare_nodes",
      type: "gauge",
      help: "How many more nodes may fail before some key cannot sign. A value of -1 means that one more node is needed.",
      samples: figures.spareNodes,
    },
    {
      name: "thsm_client_key_spare_nodes",
      type: "gauge",
      help: "How many more nodes may fail before the key cannot sign. Only nodes with a usable share count. At most 100 keys, those with the lowest values.",
      samples: figures.weakestKeys.map(({ keyId: key, label, token, spare: value }) => ({
        labels: { key, label, token },
        value,
      })),
    },
    {
      name: "thsm_client_keys_on_retired_nodes",
      type: "gauge",
      help: "Active keys of which a retired node still holds a valid share.",
      samples: figures.keysOnRetiredNodes,
    },
    {
      name: "thsm_client_destroyed_keys",
      type: "gauge",
      help: "Keys of all tokens that were destroyed and not revived, without session keys.",
      samples: figures.destroyedKeys,
    },
    {
      name: "thsm_client_node_cluster_file_differs",
      type: "gauge",
      help: "1 if the node's cluster.toml has other members, tokens or key settings than the client's.",
      samples: nodes.map(({ node }) => ({
        labels: { node },
        value: Number(figures.differingNodes.includes(node)),
      })),
    },
    {
      name: "thsm_client_call_duration_seconds",
      type: "histogram",
      help: "Duration of successful sign and decrypt calls.",
      samples: [{ labels: {}, value: figures.calls }],
    },
    {
      name: "thsm_client_stage_duration_seconds",
      type: "histogram",
      help: "Duration of the stages of a call: collecting valid shares (nodes) and recording the result (record).",
      samples: labelled("stage", Object.entries(stages)),
    },
    {
      name: "thsm_client_failures",
      type: "counter",
      help: "Failed sign and decrypt calls, by error code.",
      samples: labelled(
        "code",
        new Map([...outageCodes.map((code) => [code, 0] as const), ...figures.failures]),
      ),
    },
    {
      name: "thsm_client_open_calls",
      type: "gauge",
      help: "Sign and decrypt calls in progress.",
      samples: figures.underWay,
    },
    {
      name: "thsm_client_node_up",
      type: "gauge",
      help: "1 if the client receives heartbeats from the node.",
      samples: nodes.map(({ node, isAlive }) => ({ labels: { node }, value: Number(isAlive) })),
    },
    {
      name: "thsm_client_node_answers",
      type: "counter",
      help: "Answers from the node, by kind; the kind silence counts requests that timed out while other nodes answered.",
      samples: nodes.flatMap(({ node, answers }) =>
        labelled("answer", answers).map(({ labels, value }) => ({
          labels: { node, ...labels },
          value,
        })),
      ),
    },
    {
      name: "thsm_client_node_culprit",
      type: "gauge",
      help: "1 if signed messages prove that the node misbehaved.",
      samples: nodes.map(({ node, isCulprit }) => ({ labels: { node }, value: Number(isCulprit) })),
    },
    {
      name: "thsm_client_node_avoided",
      type: "gauge",
      help: "1 if the client uses the node only when there is no quorum without it.",
      samples: nodes.map(({ node, isAvoided }) => ({ labels: { node }, value: Number(isAvoided) })),
    },
    {
      name: "thsm_client_node_clock_offset_seconds",
      type: "gauge",
      help: "Clock of the node minus clock of the client, according to the latest heartbeat.",
      samples: nodes.map(({ node, clockMs }) => ({
        labels: { node },
        value: clockMs === undefined ? undefined : clockMs / 1000,
      })),
    },
    {
      name: "thsm_client_keys",
      type: "gauge",
      help: "Active keys of all tokens, by epoch.",
      samples: labelled("epoch", figures.epochs),
    },
    {
      name: "thsm_client_refused_messages",
      type: "counter",
      help: "Messages that the client rejected because they were not valid answers from nodes, by error code.",
      samples: labelled("code", figures.refused),
    },
    {
      name: "thsm_client_unstored_messages",
      type: "gauge",
      help: "Messages in the outbox of the client that NATS has not stored yet.",
      samples: figures.unstored,
    },
  ];
}
