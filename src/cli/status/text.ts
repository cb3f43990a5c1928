/** @module The output of `thsm status`: zones, nodes and streams are tables on a terminal, and one labelled line each for scripts. */
import type { KeyMargin } from "../../client/index.js";
import { groupKeys, keysText, listText, titleOf } from "../../util/key-groups.js";
import { alignColumns } from "../../util/columns.js";
import { dayMs, roundedSpan } from "../../util/durations.js";
import {
  type ClusterStatus,
  type NodeStatus,
  type StreamStatus,
  signersOf,
} from "../../diagnosis/index.js";
import { firstLine } from "../../diagnosis/cluster/next-step.js";
import { oneLine } from "../../util/one-line.js";
import { warningLines, zoneLines } from "./overview.js";

export function formatStatus(status: ClusterStatus, isTerminal: boolean): string {
  const { standing, nodes, blames, keys, backups, server, seenBy, role, time } = status;
  const { agents = [], streams = [], notes, roster, dealers, cluster } = status;
  const counts = Object.entries(keys).map(([state, number]) => `${number} ${state}`);
  const titles = new Map(status.margins.map((one) => [one.label, titleOf(one)]));
  const ofCluster = cluster === undefined ? "" : ` of cluster ${cluster}`;
  const sections = [
    [
      firstLine(standing),
      `${time}, queried as ${role} ${seenBy}${ofCluster}; nats-server ${server}`,
    ],
    zoneLines(status, isTerminal),
    [`keys: ${counts.join(", ")}`, ...marginLines(status.margins)],
    warningLines(status, isTerminal),
    isTerminal ? nodeTable(nodes) : nodes.map(nodeLine),
    agents.map((agent) => `agent of ${agent.server}: version ${agent.software}`),
    machineLines(status),
    blames.flatMap(({ node, verdict, code, time: since, by, text, evidence, seq }) => [
      `${verdict.toUpperCase()} ${node}, ${code}, since ${since}, reported by client ${by}`,
      `    ${text}`,
      `    evidence ${evidence.join(" ") || "none"}, entry ${seq} of THSM_AUDIT`,
    ]),
    [
      ...(roster === undefined
        ? []
        : [`roster ${roster.version}, fingerprint ${roster.fingerprint}`]),
      ...(dealers === undefined ? [] : [`dealers: ${dealers.join(", ") || "none"}`]),
      ...guardLines(status),
      ...backups.map(
        (one) =>
          `backup: any ${one.opening} of ${one.custodians.join(", ")} can restore ${one.keys.length === 1 ? "key" : "keys"} ${listText(one.keys.map((label) => titles.get(label) ?? label))}, even after a refresh`,
      ),
      ...copyLines(status.margins),
    ],
    isTerminal ? streamTable(streams) : streams.map(streamLine),
    notes.map((text) => `note: ${text}`),
  ];
  return sections
    .filter((lines) => lines.length > 0)
    .map((lines) => lines.map(oneLine).join("\n"))
    .join(isTerminal ? "\n\n" : "\n");
}

function machineLines({ machines = [] }: ClusterStatus): string[] {
  const groups = groupKeys(machines, ({ state }) => (state === "unknown" ? undefined : state));
  // A report's state lags behind that of its machine.
  const titles: Record<string, string> = {
    reporting: "recent",
    missing: "overdue",
    awaited: "expected within a minute",
    offline: "optional",
  };
  const parts = groups.map(
    ([state, same]) => `${titles[state]}: ${same.map(({ name }) => name).join(" ")}`,
  );
  return parts.length === 0 ? [] : [`machine reports ${parts.join("; ")}`];
}

/** One line for all keys that have the same threshold and the same usable nodes, the smallest margin first. */
function marginLines(margins: readonly KeyMargin[]): string[] {
  const groups = groupKeys(
    margins.toSorted((a, b) => a.spare - b.spare),
    ({ threshold, usable, lacking, spare }) => {
      const after = signersOf({ usable, lacking }).length >= threshold ? " after a restart" : "";
      const reserve = spare < 0 ? `${-spare} missing${after}` : `${spare || "none"} may fail`;
      return `${reserve} (${threshold} needed, usable: ${usable.join(" ") || "none"})`;
    },
  );
  return groups.map(([text, keys]) => `margin of ${keysText(keys)}: ${text}`);
}

/** One line for all keys whose backups are on the same machines. */
function copyLines(margins: readonly KeyMargin[]): string[] {
  const groups = groupKeys(margins, ({ backupCopies: copies = [] }) => {
    if (copies.length === 0) return undefined;
    const dates = copies.flatMap(({ machine, lastRead }) =>
      lastRead === undefined ? [] : `; last read on ${machine} at ${lastRead}`,
    );
    return `${copies.length} ${copies.length === 1 ? "copy" : "copies"}, on ${copies.map(({ machine }) => machine).join(", ")}${dates.join("")}`;
  });
  return groups.map(([text, keys]) => `backup of ${keysText(keys)}: ${text}`);
}

function guardLines({ guardedKeys = [], approvals = [] }: ClusterStatus): string[] {
  const groups = groupKeys(
    guardedKeys,
    ({ guard, state }) => guard && `${guard.quorum} of ${guard.approvers.join(", ")}; ${state}`,
  );
  return [
    ...groups.map(([text, keys]) => `guard of ${keysText(keys)}: ${text}`),
    ...approvals.map(
      ({ zone, approvedUntil, renewBefore }) =>
        `zone ${zone} has ${approvedUntil === undefined ? "no signed key set" : `signed key sets until ${approvedUntil}, and needs its next SKR before ${renewBefore}`}`,
    ),
  ];
}

function nodeLine({ node, alive, boot, beat, queued, activeKeys, ...rest }: NodeStatus): string {
  const { clockMs, lag, latencyMs, software, sharesPerSecond, isSealed } = rest;
  if (!alive) return `${node}  no heartbeat`;
  const parts = [
    `up ${beat} s`,
    `boot ${boot?.slice(0, 6)}`,
    ...(software === undefined ? [] : [`version ${software}`]),
    `${activeKeys} keys`,
    `${queued} queued`,
    ...(sharesPerSecond === undefined ? [] : [`${sharesPerSecond} shares/s`]),
    `clock ${clockMs} ms`,
    ...(latencyMs === undefined ? [] : [`last answer ${latencyMs} ms`]),
    ...(lag === undefined ? [] : [`lag ${lag}`]),
    ...(isSealed === true ? ["sealed"] : []),
  ];
  return `${node}  ${parts.join(", ")}`;
}

type NodeColumn = readonly [title: string, cell: (node: NodeStatus) => string | number | undefined];

const nodeColumns: readonly NodeColumn[] = [
  ["UPTIME", ({ beat }) => (beat === undefined ? undefined : uptime(beat))],
  ["BOOT", ({ boot }) => boot?.slice(0, 6)],
  ["VERSION", ({ software }) => software],
  ["KEYS", ({ activeKeys }) => activeKeys],
  ["QUEUED", ({ queued }) => queued],
  ["SHARES/S", ({ sharesPerSecond }) => sharesPerSecond],
  ["CLOCK", ({ clockMs }) => milliseconds(clockMs)],
  ["LATENCY", ({ latencyMs }) => milliseconds(latencyMs)],
  ["LAG", ({ lag }) => lag],
  ["SEALED", ({ isSealed }) => (isSealed === undefined ? undefined : isSealed ? "yes" : "no")],
];

/** Omits the columns that no node has a value for, such as those that the member's role cannot see. */
function nodeTable(nodes: readonly NodeStatus[]): string[] {
  const columns = nodeColumns.filter(([, cell]) =>
    nodes.some((one) => one.alive && cell(one) !== undefined),
  );
  const cellsOf = (one: NodeStatus): string[] =>
    one.alive ? columns.map(([, cell]) => String(cell(one) ?? "-")) : ["no heartbeat"];
  return alignColumns([
    ["NODE", ...columns.map(([title]) => title)],
    ...nodes.map((one) => [one.node].concat(cellsOf(one))),
  ]);
}

function milliseconds(ms: number | undefined): string | undefined {
  return ms === undefined ? undefined : `${ms} ms`;
}

function uptime(seconds: number): string {
  return roundedSpan(seconds, { day: "d", hour: "h", minute: "min", second: "s" });
}

function streamLine(one: StreamStatus): string {
  const days = daysLeft(one);
  const forecast = days === undefined ? "" : `, full in ${days} days`;
  const rest = one.unarchived === undefined ? "" : `, not archived: ${unarchivedText(one)}`;
  return `${one.stream.padEnd(10)} ${one.messages} messages, ${percentUsed(one)} % full${one.evicts === true ? ", evicts when full" : forecast}${rest}`;
}

function streamTable(streams: readonly StreamStatus[]): string[] {
  if (streams.length === 0) return [];
  const rows = streams.map((one) => {
    const days = daysLeft(one);
    const used = one.maxBytes > 0 ? `${percentUsed(one)} %` : "-";
    const forecast = days === undefined ? "-" : `${days} days`;
    return [
      one.stream,
      String(one.messages),
      used,
      one.evicts === true ? "evicts" : forecast,
      unarchivedText(one),
    ];
  });
  const last = streams.some(({ unarchived }) => unarchived) ? "NOT ARCHIVED" : "";
  return alignColumns([["STREAM", "MESSAGES", "USED", "FULL IN", last], ...rows]);
}

function unarchivedText({ unarchived: rest }: StreamStatus): string {
  return rest === undefined ? "" : `${rest.messages} (${(100 * rest.fraction).toFixed(1)} %)`;
}

function percentUsed({ bytes, maxBytes }: StreamStatus): string {
  return ((100 * bytes) / maxBytes).toFixed(1);
}

/** Undefined if there is no estimate, or if it is more than ten years. */
function daysLeft({ lastsMs = Infinity }: StreamStatus): number | undefined {
  const days = Math.floor(lastsMs / dayMs);
  return days > 3650 ? undefined : days;
}
