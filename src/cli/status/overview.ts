/** @module The zones and the warnings in the output of `thsm status`. */
import type { ClusterStatus } from "../../diagnosis/index.js";
import { placeOf, problemsOf, type ProblemGroup } from "../../diagnosis/cluster/problems.js";
import { zoneRows, zoneStates, type ZoneRow } from "../../reports/status/zones.js";
import { alignColumns } from "../../util/columns.js";
import { roundedSpan } from "../../util/durations.js";

export function zoneLines({ zones = [], time }: ClusterStatus, isTerminal: boolean): string[] {
  const rows = zoneRows(zones);
  if (!isTerminal || rows.length === 0) return rows.map(zoneLine);
  return alignColumns([
    ["ZONE", "STATE", "SERVED BY", "RRSIGS EXPIRE", "KEYS"],
    ...rows.map((row) => [
      row.title,
      stateOf(row),
      row.machines.join(" "),
      row.expires === undefined ? "-" : fromNow(Date.parse(row.expires) - Date.parse(time)),
      row.keys.join(", "),
    ]),
  ]);
}

function zoneLine(row: ZoneRow): string {
  const { title, zones, machines, expires, keys } = row;
  const parts = [
    stateOf(row),
    ...(expires === undefined ? [] : [`first RRSIG expiry ${expires}`]),
    ...keys,
  ];
  return `${zones.length === 1 ? "zone " : ""}${title} on ${machines.join(" ")}: ${parts.join(", ")}`;
}

/** The warnings give the reason of a fault. A pending zone has none. */
function stateOf({ state, text }: ZoneRow): string {
  if (state === "pending" && text !== undefined) return `pending (${text})`;
  return state === "failing" || state === "expiring"
    ? zoneStates[state].toUpperCase()
    : zoneStates[state];
}

function fromNow(ms: number): string {
  const span = roundedSpan(Math.abs(ms) / 1000);
  return ms < 0 ? `${span} ago` : `in ${span}`;
}

/** Scripts find every problem by `WARNING ` at the start of a line. */
export function warningLines(status: ClusterStatus, isTerminal: boolean): string[] {
  return problemsOf(status.findings, status).flatMap((group) => [
    `${headingOf(group)}${group.isUrgent && !isTerminal ? ", urgent" : ""}:`,
    ...group.problems.flatMap(({ text, isUrgent, effects }) => [
      `${isTerminal ? (isUrgent ? "  URGENT " : "  warning") : "WARNING"} ${text}`,
      ...effects.map((effect) => `${isTerminal ? "  " : ""}        - ${effect}`),
    ]),
  ]);
}

function headingOf(group: ProblemGroup): string {
  return `${group.host?.name === undefined ? "" : "host "}${placeOf(group)}`;
}
