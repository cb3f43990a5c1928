/** @module A node's metrics, with their names and help texts. docs/reference/metrics.md is generated from them. */
import type { NatsConnection } from "nats";
import {
  certificateMetric,
  counter,
  gauge,
  histogram,
  labelled,
  type Metric,
} from "../../base/metrics/open-metrics.js";
import { isConnected } from "../../streams/connection/connection.js";
import { lastsMs, streamMetrics } from "../../streams/layout/stream-usage.js";
import { shareCauses } from "../../streams/wire/beats.js";
import { faultCodes } from "../../streams/wire/finding.js";
import type { Custody } from "../keys/custody.js";
import type { KeyDirectory } from "../keys/key-directory.js";
import type { RequestHandler } from "../signing/request-handler.js";
import type { HistoryCheck } from "../storage/history-check.js";
import type { Journal } from "../storage/journal.js";
import type { NodeOutbox } from "../storage/outbox.js";
import type { SigningPool } from "../vault/index.js";
import type { Health } from "./health.js";
import type { IgnoredMessages } from "./ignored.js";

export interface MeasuredParts {
  readonly connection: NatsConnection;
  readonly directory: Pick<KeyDirectory, "active">;
  readonly historyCheck: Pick<HistoryCheck, "breach" | "usage">;
  readonly custody: Pick<Custody, "keptCounts" | "pendingGuards">;
  readonly pool: Pick<SigningPool, "waiting" | "signed" | "signing">;
  readonly journal: Pick<Journal, "end">;
  readonly outbox: Pick<NodeOutbox, "published" | "writing" | "publishing">;
  readonly handler: Pick<RequestHandler, "answers">;
  readonly health: Health;
  readonly ignored: Pick<IgnoredMessages, "total">;
}

/** `parts` is undefined until the node serves. `expiries` are its certificates', in milliseconds since 1970. */
export function nodeMetrics(
  name: string,
  parts: MeasuredParts | undefined,
  expiries: Readonly<Record<string, number>>,
): Metric[] {
  return [
    gauge(
      "thsm_node_serving",
      "1 if the node has caught up with the streams and answers requests, otherwise 0.",
      [{ labels: { node: name }, value: Number(parts !== undefined) }],
    ),
    ...(parts === undefined ? [] : measure(parts)),
    certificateMetric(expiries),
  ];
}

function measure(parts: MeasuredParts): Metric[] {
  const { historyCheck, custody, pool, outbox, health } = parts;
  const stages = { sign: pool.signing, journal: outbox.writing, publish: outbox.publishing };
  const epochs = new Map<number, number>();
  for (const { outline, keyIds } of parts.directory.active) {
    const { epoch } = outline.dealing;
    epochs.set(epoch, (epochs.get(epoch) ?? 0) + keyIds.size);
  }
  const causes = [...health.unusableShares.values()];
  const faults = health.faults.map(({ code }) => code);
  return [
    gauge(
      "thsm_node_connected",
      "1 if the node is connected to a NATS server.",
      Number(isConnected(parts.connection)),
    ),
    gauge(
      "thsm_node_halted",
      "1 if the node refuses to sign because the audit log was altered.",
      Number(historyCheck.breach !== undefined),
    ),
    counter(
      "thsm_node_signature_shares",
      "Signature shares computed since the node started.",
      pool.signed,
    ),
    gauge("thsm_node_queued_inputs", "Inputs that are waiting for a signing thread.", pool.waiting),
    histogram(
      "thsm_node_stage_duration_seconds",
      "Duration of each stage of a response: signing (including the wait for a thread), writing the journal, and publishing.",
      labelled("stage", Object.entries(stages)),
    ),
    counter(
      "thsm_node_answers",
      "Responses to requests, by kind or, for refusals, by error code.",
      labelled("answer", parts.handler.answers.all),
    ),
    counter(
      "thsm_node_ignored_messages",
      "Messages that the node ignored, by error code.",
      labelled("reason", parts.ignored.total.all),
    ),
    gauge(
      "thsm_node_unpublished_messages",
      "Messages in the node's journal that NATS has not stored yet.",
      parts.journal.end.n - outbox.published,
    ),
    gauge(
      "thsm_node_keys",
      "Active keys of which the node holds a share, by epoch.",
      labelled("epoch", epochs),
    ),
    gauge(
      "thsm_node_unusable_shares",
      "Shares of active keys that the node should hold but cannot use, by cause.",
      labelled("cause", countKinds(shareCauses, causes)),
    ),
    gauge(
      "thsm_node_faults",
      "Faults that the node's check of itself has found, by the code of the warning in 'thsm status'.",
      labelled("code", countKinds(faultCodes, faults)),
    ),
    gauge(
      "thsm_node_nats_servers_away",
      "NATS servers that should replicate THSM_REQ but do not, according to its leader.",
      health.serversDown,
    ),
    gauge(
      "thsm_node_kept_shares",
      "Shares that the node keeps but does not sign with, by cause, as listed by 'thsm node erase'.",
      labelled("cause", custody.keptCounts),
    ),
    gauge(
      "thsm_node_pending_guards",
      "New guards that the node has seen but not stored yet, by authority, as listed by 'thsm node approve'.",
      labelled("authority", custody.pendingGuards),
    ),
    ...streamMetrics(
      [...historyCheck.usage].map(([stream, one]) => ({
        stream,
        ...one,
        lastsMs: lastsMs({ stream, ...one }, Date.now()),
      })),
    ),
  ];
}

/** Counts each kind. It includes zeros, so that each series exists before its first fault. */
function countKinds(kinds: readonly string[], found: readonly string[]): [string, number][] {
  return kinds.map((kind) => [kind, found.filter((one) => one === kind).length]);
}
