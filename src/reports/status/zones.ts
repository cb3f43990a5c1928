/** @module Reduces any number of zones to a few rows, the faulty ones first. Pure. */
import type { ZoneStatus } from "../../diagnosis/index.js";
import { groupKeys } from "../../util/key-groups.js";
import { count } from "../format.js";

/** One zone on the name servers that agree about it, or the remaining zones in one state. */
export interface ZoneRow {
  /** The zone, or "17 other zones". */
  readonly title: string;
  readonly zones: readonly string[];
  readonly machines: readonly string[];
  readonly state: ZoneStatus["state"];
  /** The reason, without the advice that its warning has. Absent if the zones have different reasons. */
  readonly text: string | undefined;
  /** The earliest. */
  readonly expires: string | undefined;
  /** Empty for several zones. */
  readonly keys: readonly string[];
}

/** The most urgent first. */
export const zoneStates: Readonly<Record<ZoneStatus["state"], string>> = {
  failing: "failing",
  expiring: "not renewed",
  unknown: "not checked",
  pending: "pending",
  valid: "valid",
};
const mostListed = 5;

/** Each zone's checks, with the worst one first. */
export function byZone(zones: readonly ZoneStatus[]): ZoneStatus[][] {
  const states = Object.keys(zoneStates);
  const sorted = zones.toSorted((a, b) => states.indexOf(a.state) - states.indexOf(b.state));
  return groupKeys(sorted, ({ zone }) => zone).map(([, checks]) => checks);
}

export function zoneRows(zones: readonly ZoneStatus[]): ZoneRow[] {
  const all = byZone(zones);
  const faulty = all.filter(([worst]) => worst?.state !== "valid").length;
  const listed = all.length <= mostListed ? all.length : Math.min(faulty, mostListed);
  const single = all
    .slice(0, listed)
    .flatMap((checks) => groupKeys(checks, ({ state, text }) => `${state} ${text}`));
  const rest = groupKeys(
    all.slice(listed).flatMap((checks) => checks.filter(({ state }) => state === checks[0]?.state)),
    ({ state }) => state,
  );
  return [...single, ...rest].map(([, checks]) => rowOf(checks, listed > 0));
}

function rowOf(checks: readonly ZoneStatus[], isRest: boolean): ZoneRow {
  const distinct = <T>(pick: (one: ZoneStatus) => T | readonly T[]): T[] => [
    ...new Set(checks.flatMap(pick)),
  ];
  const [zones, texts] = [distinct((one) => one.zone), distinct((one) => one.text)];
  const isOne = zones.length === 1;
  return {
    title: isOne ? zones.join("") : `${count(zones.length)} ${isRest ? "other " : ""}zones`,
    zones,
    machines: distinct((one) => one.machine).toSorted(),
    state: checks[0]?.state ?? "unknown",
    text: texts.length === 1 ? texts[0]?.split(/[:.] /)[0] : undefined,
    expires: distinct<string>((one) => one.expires ?? []).toSorted()[0],
    keys: isOne ? distinct<string>((one) => one.keys).toSorted() : [],
  };
}
