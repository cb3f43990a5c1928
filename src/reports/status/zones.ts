/** @module Reduces any number of zones to a few rows, the faulty ones first. Pure. */
import type { ZoneStatus } from "../../diagnosis/index.js";
import { overallOf } from "../../diagnosis/cluster/zone-signers.js";
import { serverStates, urgencyOf } from "../../diagnosis/zone-causes.js";
import type { ZoneServer } from "../../diagnosis/zone-views.js";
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
function byZone(zones: readonly ZoneStatus[]): ZoneStatus[][] {
  const states = Object.keys(zoneStates);
  const sorted = zones.toSorted((a, b) => states.indexOf(a.state) - states.indexOf(b.state));
  return groupKeys(sorted, ({ zone }) => zone).map(([, checks]) => checks);
}

/** A zone with all its servers. */
export interface ZoneSummary {
  readonly overall: ZoneStatus;
  readonly checks: readonly ZoneStatus[];
  /** Each in the worst state that a name server has found. */
  readonly servers: readonly ZoneServer[];
}

/** The faulty zones come first. */
export function zoneSummaries(zones: readonly ZoneStatus[]): ZoneSummary[] {
  const summaries = groupKeys(zones, ({ zone }) => zone).flatMap(([, checks]): ZoneSummary | [] => {
    const overall = overallOf(checks);
    const servers = groupKeys(
      checks.flatMap((one) => one.servers ?? []),
      ({ kind, address }) => `${kind} ${address}`,
    ).flatMap(([, same]) =>
      same
        .toSorted((a, b) => serverStates.indexOf(a.state) - serverStates.indexOf(b.state))
        .slice(0, 1),
    );
    return overall
      ? { overall, servers, checks: checks.toSorted((a, b) => a.machine.localeCompare(b.machine)) }
      : [];
  });
  return summaries.toSorted(
    (a, b) =>
      urgencyOf(a.overall.cause) - urgencyOf(b.overall.cause) ||
      a.overall.zone.localeCompare(b.overall.zone),
  );
}

/** Without the advice that follows it. */
export function reasonIn(text: string | undefined): string | undefined {
  return text?.split(/[:.] /)[0];
}

export function zoneRows(zones: readonly ZoneStatus[]): ZoneRow[] {
  const all = byZone(zones);
  const faulty = all.filter(([worst]) => worst?.state !== "valid").length;
  const listed = all.length <= mostListed ? all.length : Math.min(faulty, mostListed);
  const single = all
    .slice(0, listed)
    .flatMap((checks) =>
      groupKeys(checks, ({ state, text, keys }) => `${state} ${text} ${keys.toSorted().join()}`),
    );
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
    text: texts.length === 1 ? reasonIn(texts[0]) : undefined,
    expires: distinct<string>((one) => one.expires ?? []).toSorted()[0],
    keys: isOne ? distinct<string>((one) => one.keys).toSorted() : [],
  };
}
