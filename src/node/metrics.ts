/** @module What a node tells monitoring: each figure with its name and a sentence. docs/metrics.md is made from this. */
import { labelled, type Metric } from "../open-metrics.js";
import { lastsMs } from "../streams/room.js";
import type { NodeFigures } from "./figures.js";

/** `figures`: undefined until the node serves. `ends`: of its certificates, in milliseconds since 1970. */
export function nodeMetrics(
  name: string,
  figures: NodeFigures | undefined,
  ends: Readonly<Record<string, number>>,
): Metric[] {
  const serving: Metric = {
    name: "thsm_node_serving",
    type: "gauge",
    help: "1 when the node has read what it missed and answers requests, else 0.",
    samples: [{ labels: { node: name }, value: figures === undefined ? 0 : 1 }],
  };
  const certificates: Metric = {
    name: "thsm_certificate_end_timestamp_seconds",
    type: "gauge",
    help: "When a certificate for the connection to NATS ends, in seconds since 1970.",
    samples: labelled(
      "certificate",
      Object.entries(ends).map(([what, ms]) => [what, ms / 1000]),
    ),
  };
  return [serving, ...(figures === undefined ? [] : metricsOf(figures)), certificates];
}

function metricsOf(figures: NodeFigures): Metric[] {
  const { streams, stages } = figures;
  return [
    {
      name: "thsm_node_connected",
      type: "gauge",
      help: "1 when a NATS server answers the node.",
      samples: Number(figures.isConnected),
    },
    {
      name: "thsm_node_halted",
      type: "gauge",
      help: "1 when the node signs nothing because it does not trust the streams.",
      samples: Number(figures.halted !== undefined),
    },
    {
      name: "thsm_node_signature_shares",
      type: "counter",
      help: "Signature shares made since the node was started.",
      samples: figures.signed,
    },
    {
      name: "thsm_node_queued_inputs",
      type: "gauge",
      help: "Inputs to sign that wait for a thread.",
      samples: figures.queued,
    },
    {
      name: "thsm_node_stage_duration_seconds",
      type: "histogram",
      help: "How long an answer takes in a thread and waiting for one, to the disk, and to its stream.",
      samples: labelled("stage", Object.entries(stages)),
    },
    {
      name: "thsm_node_answers",
      type: "counter",
      help: "Answers to requests by their kind, refusals by their code.",
      samples: labelled("answer", figures.answers),
    },
    {
      name: "thsm_node_ignored_messages",
      type: "counter",
      help: "Messages that were not worth an answer, by the reason.",
      samples: labelled("reason", figures.ignored),
    },
    {
      name: "thsm_node_unpublished_messages",
      type: "gauge",
      help: "Messages in the journal of the node that are not on their streams yet.",
      samples: figures.unpublished,
    },
    {
      name: "thsm_node_keys",
      type: "gauge",
      help: "Active keys that the node has a share of, by the epoch of their dealing.",
      samples: labelled("epoch", figures.epochs),
    },
    {
      name: "thsm_node_kept_shares",
      type: "gauge",
      help: "Shares that the node keeps although they do not sign, by the cause that thsm node erase shows.",
      samples: labelled("cause", figures.keptShares),
    },
    {
      name: "thsm_stream_size_bytes",
      type: "gauge",
      help: "What a stream holds.",
      samples: [...streams].map(([stream, { bytes }]) => ({ labels: { stream }, value: bytes })),
    },
    {
      name: "thsm_stream_limit_bytes",
      type: "gauge",
      help: "What a stream holds at most: when it is full, signing stops.",
      samples: [...streams].flatMap(([stream, { maxBytes: value }]) =>
        value > 0 ? [{ labels: { stream }, value }] : [],
      ),
    },
    {
      name: "thsm_stream_room_seconds",
      type: "gauge",
      help: "Time until a stream is full if it goes on growing as since its oldest message.",
      samples: [...streams].map(([stream, room]) => {
        const ms = lastsMs(room, Date.now());
        return { labels: { stream }, value: ms === undefined ? undefined : ms / 1000 };
      }),
    },
  ];
}
