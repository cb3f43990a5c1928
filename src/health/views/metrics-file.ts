/**
 * Metrics of `thsm status` and `thsm audit verify`. `thsm dashboard` serves them, and `--metrics` writes them to a file
 * for the textfile collector of Prometheus' node_exporter. docs/reference/metrics.md is generated from these definitions.
 *
 * @module
 */
import type { AuditSummary, KskReport } from "../../audit/index.js";
import { isStopped } from "../../audit/accounting/ksk-report.js";
import { weakestOf } from "../../client/keys/margins.js";
import { describeError, HsmError } from "../../base/errors.js";
import { writeFileDurably } from "../../identity/secret-file.js";
import { gauge, metricsText, type Metric, type Sample } from "../../base/metrics/open-metrics.js";
import { streamMetrics } from "../../streams/layout/stream-usage.js";
import { faultOf } from "../faults.js";
import {
  warningCodes,
  type ClusterStatus,
  type NodeStatus,
  type Standing,
  type StatusFinding,
  type StreamStatus,
} from "../index.js";
import { groupKeys } from "../../base/util/key-groups.js";
import { zoneStates } from "./status/zones.js";

/**
 * Replaces the file atomically.
 * @throws HsmError `ERR_INVALID_ARGUMENT`
 */
export async function writeMetrics(file: string, metrics: readonly Metric[]): Promise<void> {
  try {
    await writeFileDurably(file, metricsText(metrics, "prometheus"), 0o644);
  } catch (cause) {
    const why = `cannot write ${file}: ${describeError(cause)}`;
    throw new HsmError("ERR_INVALID_ARGUMENT", why, { cause });
  }
}

function timeSample(labels: Sample["labels"], time: string | undefined): Sample {
  return { labels, value: time === undefined ? undefined : Date.parse(time) / 1000 };
}

function pages(finding: Pick<StatusFinding, "code" | "cause">): boolean {
  return faultOf(finding).urgency === "page";
}

/** Each zone adds three series. Alertmanager makes one notification of the alerts of all zones. */
function zoneMetrics({
  zones = [],
  deadlines = [],
}: Partial<Pick<ClusterStatus, "zones" | "deadlines">>): Metric[] {
  return [
    gauge(
      "thsm_cluster_zones",
      "Number of the name server's zones in each state of thsm status.",
      [...new Set(zones.map(({ machine }) => machine))].flatMap((machine) =>
        Object.keys(zoneStates).map((state) => ({
          labels: { machine, state },
          value: zones.filter((one) => one.machine === machine && one.state === state).length,
        })),
      ),
    ),
    gauge(
      "thsm_cluster_zone_state",
      "1 for the zone's present state on the name server. Its other states have no series.",
      zones.map(({ zone, machine, state }) => ({
        labels: { zone, machine, state },
        value: 1,
      })),
    ),
    gauge(
      "thsm_cluster_zone_expiry_timestamp_seconds",
      "Time at which the first of the zone's checked RRSIGs expires, as a Unix timestamp.",
      zones.map(({ zone, machine, expires }) => timeSample({ zone, machine }, expires)),
    ),
    gauge(
      "thsm_cluster_zone_renew_timestamp_seconds",
      "Time from which the renewal of that RRSIG is overdue, as a Unix timestamp.",
      zones.map(({ zone, machine, renewBefore }) => timeSample({ zone, machine }, renewBefore)),
    ),
    gauge(
      "thsm_cluster_zone_keys_end_timestamp_seconds",
      "Time of the first rollover for which Knot has no pregenerated RSA key, as a Unix timestamp, for each name server's five most urgent zones.",
      deadlines.flatMap(({ kind, subject: zone, machine = "", time }) =>
        kind === "keys" ? timeSample({ zone, machine }, time) : [],
      ),
    ),
  ];
}

/** Only `standing` is available while the member cannot connect to any NATS server, and only its verdict if the check fails. */
export function statusMetrics(
  status: Partial<Omit<ClusterStatus, "standing">> & {
    readonly standing: Pick<Standing, "signing"> & Partial<Standing>;
  },
  timeMs: number = Date.now(),
): Metric[] {
  const { standing, nodes = [], streams = [], margins = [], findings } = status;
  const { guardedKeys = [], approvals = [] } = status;
  const byNode = (value: (node: NodeStatus) => number | undefined): Metric["samples"] =>
    nodes.map((one) => ({ labels: { node: one.node }, value: value(one) }));
  const byStream = (value: (stream: StreamStatus) => number | undefined): Metric["samples"] =>
    streams.map((one) => ({ labels: { stream: one.stream }, value: value(one) }));
  return [
    gauge(
      "thsm_cluster_signing",
      "1 if every key can sign and no zone has a fault; 0 otherwise, or if status cannot tell.",
      // A fault of the name server makes the verdict of every other host "unknown".
      Number(standing.signing === "works"),
    ),
    gauge(
      "thsm_cluster_next_step",
      "1, with the first step to take as its label. There is no series without a warning.",
      standing.next === undefined ? [] : [{ labels: { step: standing.next }, value: 1 }],
    ),
    ...zoneMetrics(status),
    gauge(
      "thsm_cluster_spare_nodes",
      "How many more nodes may fail before some key cannot sign. A value of -1 means that one more node is needed.",
      standing.nodes?.spare,
    ),
    gauge(
      "thsm_cluster_key_spare_nodes",
      "How many more nodes may fail before the key cannot sign, for the 100 weakest keys. Only nodes with a usable share count.",
      weakestOf(margins).map(({ keyId: key, label, token, spare: value }) => ({
        labels: { key, label, token },
        value,
      })),
    ),
    gauge(
      "thsm_cluster_key_guard_complete",
      "1 if the key's guard is complete; 0 if it is incomplete, or the key is locked.",
      guardedKeys.map(({ keyId: key, label, state }) => ({
        labels: { key, label },
        value: Number(state === "complete"),
      })),
    ),
    gauge(
      "thsm_cluster_approvals_end_timestamp_seconds",
      "Time at which the signed key sets of the zone's guarded keys end, as a Unix timestamp.",
      approvals.map(({ zone, approvedUntil }) => timeSample({ zone }, approvedUntil)),
    ),
    gauge(
      "thsm_cluster_approvals_renew_timestamp_seconds",
      "Time before which the zone's name server needs the next SKR, as a Unix timestamp.",
      approvals.map(({ zone, renewBefore }) => timeSample({ zone }, renewBefore)),
    ),
    gauge(
      "thsm_cluster_warnings",
      "Warnings of the last status check, by code.",
      warningCodes.map((code) => ({
        labels: { code },
        value: findings?.filter((one) => one.code === code).length,
      })),
    ),
    gauge(
      "thsm_cluster_paging_warnings",
      "Warnings of the last status check that have the urgency page, by code.",
      warningCodes.flatMap((code) => {
        const value = findings?.filter((one) => one.code === code && pages(one)).length;
        return value || pages({ code }) ? { labels: { code }, value } : [];
      }),
    ),
    gauge(
      "thsm_cluster_servers_away",
      "NATS servers that are down, unreachable or storing nothing.",
      standing.servers && standing.servers.away.length + standing.servers.stopped.length,
    ),
    gauge(
      "thsm_cluster_spare_servers",
      "Number of additional NATS server failures that signing tolerates; if negative, the number of missing servers.",
      standing.servers?.spare,
    ),
    gauge(
      "thsm_cluster_node_up",
      "1 if the node's heartbeats are received, otherwise 0.",
      byNode(({ alive }) => Number(alive)),
    ),
    gauge(
      "thsm_cluster_node_lag_requests",
      "Requests in the stream that the node has not yet processed.",
      byNode(({ lag }) => lag),
    ),
    ...streamMetrics(streams),
    gauge(
      "thsm_stream_unarchived_messages",
      "Entries of the stream that an archiving auditor lacks.",
      byStream(({ unarchived }) => unarchived?.messages),
    ),
    gauge(
      "thsm_stream_unarchived_ratio",
      "Estimated fraction of the stream's capacity that unarchived entries take.",
      byStream(({ unarchived }) => unarchived?.fraction),
    ),
    gauge(
      "thsm_cluster_status_timestamp_seconds",
      "Time of the last status check, as a Unix timestamp.",
      Math.round(timeMs / 1000),
    ),
  ];
}

export function auditMetrics(
  summary: Partial<Pick<AuditSummary, "findings" | "notes" | "signaturesValid">>,
  timeMs: number = Date.now(),
): Metric[] {
  return [
    gauge(
      "thsm_audit_findings",
      "Number of findings in the last audit; 0 for a clean audit log.",
      summary.findings,
    ),
    gauge(
      "thsm_audit_notes",
      "Number of notes on unusual events in the last audit.",
      summary.notes,
    ),
    gauge(
      "thsm_audit_verified_signatures",
      "Number of signatures that the last audit verified.",
      summary.signaturesValid,
    ),
    gauge(
      "thsm_audit_end_timestamp_seconds",
      "Time at which the last audit finished, as a Unix timestamp.",
      Math.round(timeMs / 1000),
    ),
  ];
}

export function kskMetrics({
  checked,
  findings,
}: Pick<KskReport, "checked" | "findings">): Metric[] {
  // The timestamp shows a check that has stopped, so that an outage pages only once.
  const open = findings.filter((one) => !isStopped(one));
  const groups = groupKeys(open, ({ code, client }) => `${code} ${client}`);
  return [
    gauge(
      "thsm_ksk_findings",
      "Unacknowledged findings of the accounting for KSKs, by code and by the client that made the request.",
      groups.map(([, same]) => ({
        labels: { code: same[0].code, client: same[0].client ?? "" },
        value: same.length,
      })),
    ),
    gauge(
      "thsm_ksk_checked_timestamp_seconds",
      "Time up to which all requests have been compared with the zones' key sets, as a Unix timestamp.",
      checked === undefined ? 0 : Math.round(Date.parse(checked) / 1000),
    ),
  ];
}
