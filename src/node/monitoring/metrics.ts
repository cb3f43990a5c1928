/** @module A node's metrics, with their names and help texts. docs/reference/metrics.md is generated from them. */
import { labelled, type Metric } from "../../metrics/open-metrics.js";
import { shareCauses } from "../../streams/wire/beats.js";
import { lastsMs, streamMetrics } from "../../streams/layout/stream-usage.js";
import { faultCodes } from "../../streams/wire/fault-line.js";
import type { NodeSnapshot } from "./snapshot.js";

/**
 * `snapshot` is undefined until the node serves. `expiries` are its certificates', in milliseconds since 1970.
 */
export function nodeMetrics(
  name: string,
  snapshot: NodeSnapshot | undefined,
  expiries: Readonly<Record<string, number>>,
): Metric[] {
  const serving: Metric = {
    name: "thsm_node_serving",
    type: "gauge",
    help: "1 if the node has caught up with the streams and answers requests, otherwise 0.",
    samples: [{ labels: { node: name }, value: snapshot === undefined ? 0 : 1 }],
  };
  const certificates: Metric = {
    name: "thsm_certificate_end_timestamp_seconds",
    type: "gauge",
    help: "Expiry time of a certificate for the NATS connection, in seconds since 1970.",
    samples: labelled(
      "certificate",
      Object.entries(expiries).map(([what, ms]) => [what, ms / 1000]),
    ),
  };
  return [serving, ...(snapshot === undefined ? [] : metricsOf(snapshot)), certificates];
}

function metricsOf(snapshot: NodeSnapshot): Metric[] {
  const { streams, stages, health } = snapshot;
  const causes = [...health.unusableShares.values()];
  const faults = health.faults.map(({ code }) => code);
  return [
    {
      name: "thsm_node_connected",
      type: "gauge",
      help: "1 if the node is connected to a NATS server.",
      samples: Number(snapshot.isConnected),
    },
    {
      name: "thsm_node_halted",
      type: "gauge",
      help: "1 if the node refuses to sign because the audit log was altered.",
      samples: Number(snapshot.halted !== undefined),
    },
    {
      name: "thsm_node_signature_shares",
      type: "counter",
      help: "Signature shares computed since the node started.",
      samples: snapshot.signed,
    },
    {
      name: "thsm_node_queued_inputs",
      type: "gauge",
      help: "Inputs that are waiting for a signing thread.",
      samples: snapshot.queued,
    },
    {
      name: "thsm_node_stage_duration_seconds",
      type: "histogram",
      help: "Duration of each stage of a response: signing (including the wait for a thread), writing the journal, and publishing.",
      samples: labelled("stage", Object.entries(stages)),
    },
    {
      name: "thsm_node_answers",
      type: "counter",
      help: "Responses to requests, by kind or, for refusals, by error code.",
      samples: labelled("answer", snapshot.answers),
    },
    {
      name: "thsm_node_ignored_messages",
      type: "counter",
      help: "Messages that the node ignored, by error code.",
      samples: labelled("reason", snapshot.ignored),
    },
    {
      name: "thsm_node_unpublished_messages",
      type: "gauge",
      help: "Messages in the node's journal that NATS has not stored yet.",
      samples: snapshot.unpublished,
    },
    {
      name: "thsm_node_keys",
      type: "gauge",
      help: "Active keys of which the node holds a share, by epoch.",
      samples: labelled("epoch", snapshot.epochs),
    },
    {
      name: "thsm_node_unusable_shares",
      type: "gauge",
      help: "Shares of active keys that the node should hold but cannot use, by cause.",
      samples: labelled("cause", countsOf(shareCauses, causes)),
    },
    {
      name: "thsm_node_faults",
      type: "gauge",
      help: "Faults that the node's check of itself has found, by the code of the warning in 'thsm status'.",
      samples: labelled("code", countsOf(faultCodes, faults)),
    },
    {
      name: "thsm_node_nats_servers_away",
      type: "gauge",
      help: "NATS servers that should replicate THSM_REQ but do not, according to its leader.",
      samples: health.serversDown,
    },
    {
      name: "thsm_node_kept_shares",
      type: "gauge",
      help: "Shares that the node keeps but does not sign with, by cause, as listed by 'thsm node erase'.",
      samples: labelled("cause", snapshot.keptShares),
    },
    {
      name: "thsm_node_pending_guards",
      type: "gauge",
      help: "New guards that the node has seen but not stored yet, by authority, as listed by 'thsm node approve'.",
      samples: labelled("authority", snapshot.pendingGuards),
    },
    ...streamMetrics(
      [...streams].map(([stream, one]) => ({
        stream,
        ...one,
        lastsMs: lastsMs({ stream, ...one }, Date.now()),
      })),
    ),
  ];
}

/** Includes zeros, so that each series exists before its first fault. */
function countsOf(kinds: readonly string[], found: readonly string[]): [string, number][] {
  return kinds.map((kind) => [kind, found.filter((one) => one === kind).length]);
}
