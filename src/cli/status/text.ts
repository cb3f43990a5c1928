/** @module The output of `thsm status`. Its tables and warnings are those of the dashboard. */
import type { ClusterStatus } from "../../health/index.js";
import { explainDanger } from "../../health/cluster/safety.js";
import { firstLine } from "../../health/cluster/next-step.js";
import { placeOf, problemsOf, type ProblemGroup } from "../../health/cluster/problems.js";
import { keyTable } from "../../health/views/status/keys.js";
import { machineTable, nodeTable, streamTable } from "../../health/views/status/machines.js";
import type { Cell, Table } from "../../health/views/status/table.js";
import { zoneTable } from "../../health/views/status/zones.js";
import { alignColumns } from "../../base/util/columns.js";
import { groupKeys, keysText, listText, titleOf } from "../../base/util/key-groups.js";
import { oneLine } from "../../base/util/one-line.js";

export function formatStatus(status: ClusterStatus, isTerminal: boolean): string {
  const { standing, findings, blames, server, seenBy, role, time, notes, cluster } = status;
  const groups = problemsOf(findings, status);
  const ofCluster = cluster === undefined ? "" : ` of cluster ${cluster}`;
  const sections = [
    [
      firstLine(standing),
      `${time}, queried as ${role} ${seenBy}${ofCluster}; nats-server ${server}`,
    ],
    ...[zoneTable(status), keyTable(status)].map(tableLines),
    groups.flatMap((group) => warningLines(group, isTerminal)),
    blames.flatMap(({ node, verdict, code, time: since, by, text, evidence, seq }) => [
      `${verdict.toUpperCase()} ${node}, ${code}, since ${since}, reported by client ${by}`,
      `    ${text}`,
      `    evidence ${evidence.join(" ") || "none"}, entry ${seq} of THSM_AUDIT`,
    ]),
    ...[machineTable(status, groups), nodeTable(status), streamTable(status)].map(tableLines),
    factLines(status),
    notes.map((text) => `note: ${text}`),
  ];
  return sections
    .filter((lines) => lines.length > 0)
    .map((lines) => lines.map(oneLine).join("\n"))
    .join("\n\n");
}

function tableLines({ titles, rows, further }: Table): string[] {
  if (rows.length === 0) return [];
  const shown = rows.slice(0, further?.from).map((cells) => cells.map(cellText));
  const lines = alignColumns([titles.map((one) => one.replace("#", "").toUpperCase()), ...shown]);
  if (further && shown.length < rows.length) lines.push(further.summary);
  return lines;
}

function cellText(cell: Cell): string {
  if (typeof cell !== "object") return String(cell ?? "-");
  if (Array.isArray(cell)) return cell.map(cellText).join(", ");
  return cell.remark ? `${cell.text} (${cell.remark})` : cell.text;
}

/** Scripts find every problem by `WARNING ` at the start of a line. */
function warningLines(group: ProblemGroup, isTerminal: boolean): string[] {
  const place = `${group.host?.name === undefined ? "" : "host "}${placeOf(group)}`;
  return [
    `${place}${group.isUrgent && !isTerminal ? ", urgent" : ""}:`,
    ...group.problems.flatMap(({ text, isUrgent, effects }) => [
      `${isTerminal ? (isUrgent ? "  URGENT " : "  warning") : "WARNING"} ${text}`,
      ...effects.map((effect) => `${isTerminal ? "  " : ""}        - ${effect}`),
    ]),
  ];
}

/** Who may do what with the keys. Every user of a host can open the dashboard, which therefore omits this. */
function factLines(status: ClusterStatus): string[] {
  const { keys, margins, roster, dealers, backups } = status;
  const { agents = [], guardedKeys = [], approvals = [] } = status;
  const counts = Object.entries(keys).map(([state, number]) => `${number} ${state}`);
  const lines = [`keys: ${counts.join(", ")}`];
  for (const { server, software } of agents) lines.push(`agent of ${server}: version ${software}`);
  if (roster) lines.push(`roster ${roster.version}, fingerprint ${roster.fingerprint}`);
  if (dealers) lines.push(`dealers: ${dealers.join(", ") || "none"}`);
  const guards = groupKeys(
    guardedKeys,
    ({ guard, state }) => guard && `${guard.quorum} of ${guard.approvers.join(", ")}; ${state}`,
  );
  for (const [text, same] of guards) lines.push(`guard of ${keysText(same)}: ${text}`);
  for (const { zone, approvedUntil, renewBefore } of approvals)
    lines.push(
      `zone ${zone} has ${approvedUntil === undefined ? "no signed key set" : `signed key sets until ${approvedUntil}, and needs its next SKR before ${renewBefore}`}`,
    );
  const titles = new Map(margins.map((one) => [one.label, titleOf(one)]));
  for (const { opening, custodians, keys: labels } of backups)
    lines.push(
      `backup: any ${opening} of ${custodians.join(", ")} can restore ${labels.length === 1 ? "key" : "keys"} ${listText(labels.map((label) => titles.get(label) ?? label))}, even after a refresh`,
    );
  const copies = groupKeys(margins, ({ backupCopies: all = [] }) => {
    if (all.length === 0) return undefined;
    const running = all.flatMap(({ machine, lastRead }) => (lastRead ? [] : machine));
    const dates = all.flatMap(({ machine, lastRead }) =>
      lastRead === undefined ? [] : `last read on ${machine} at ${lastRead}`,
    );
    const count = `${running.length} ${running.length === 1 ? "copy" : "copies"}, on ${running.join(", ")}`;
    return [...(running.length > 0 ? [count] : []), ...dates].join("; ");
  });
  for (const [text, same] of copies) lines.push(`backup of ${keysText(same)}: ${text}`);
  const imported = margins.filter(({ isImported }) => isImported);
  for (const [text, same] of groupKeys(
    imported,
    (one) => explainDanger(one) ?? "safe in the cluster",
  ))
    lines.push(`imported ${keysText(same)}: ${text}`);
  return lines;
}
