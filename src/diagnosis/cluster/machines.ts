/** @module What `thsm status` concludes from the reports that machines make of themselves. Pure. */
import type { Cluster } from "../../identity/cluster.js";
import {
  isUnread,
  type MachineReport,
  type ReportedFinding,
} from "../../streams/channels/machine-report.js";
import { faults, hostWarnings, warningCodes } from "../faults.js";
import type { StatusFinding } from "../findings.js";
import { roundedSpan } from "../../util/durations.js";
import { isZoneCause, zoneCauses } from "../zone-causes.js";
import { withVerdict, type Standing } from "./health.js";
import { type Deadline, type MachineStatus, type NodeStatus } from "./types.js";
import { movedAdvice } from "./warnings.js";

/** A timer reports every 80 seconds, and a check can wait for a silent server. */
export const overdueMs = 120_000;
const firstReportMs = 60_000;
/** A report can describe a connection that failed this long before it. */
const checkMs = 15_000;

export interface Reports {
  readonly all: readonly MachineReport[];
  /** The names of this host's members and servers, whose reports were made just now. */
  readonly own: readonly string[];
  /** By the nodes' clocks, if this host's is off. */
  readonly nowMs: number;
}

/** Puts what this host has just found in place of what it has published, or with `isPartial` beside it. */
export function withOwn(
  published: readonly MachineReport[],
  own: readonly MachineReport[],
  isPartial: boolean,
  nowMs: number,
): MachineReport[] {
  const merged = own.map((fresh) => {
    const old = published.find(({ name }) => name === fresh.name);
    if (!isPartial || !old || isUnread(old) || nowMs - Date.parse(old.time) > overdueMs)
      return fresh;
    // Every user can check what stops all applications. A published finding has other words than a fresh one.
    const kept = old.findings.filter(
      ({ code, cause }) =>
        !hostWarnings("stops").some((one) => one === code) &&
        !fresh.findings.some((one) => one.code === code && one.cause === cause),
    );
    const { zones, zonesTime, zoneCount = 0 } = fresh;
    const isWhole =
      zoneCount >= (old.zoneCount ?? Infinity) &&
      zones.every(({ cause = "" }) => !isZoneCause(cause) || zoneCauses[cause][0] !== "unknown");
    return Object.assign(
      {},
      old,
      { findings: [...fresh.findings, ...kept] },
      isWhole && { zones, zonesTime, zoneCount, hasOnlyKeys: false },
    );
  });
  return [...published.filter(({ name }) => own.every((one) => one.name !== name)), ...merged];
}

/** A report from the future would otherwise stay current after its host has died. */
function ageOf({ time, name }: MachineReport, { nowMs, own }: Reports): number {
  return own.includes(name) ? 0 : Math.abs(nowMs - Date.parse(time));
}

export function currentOf(reports: Reports): MachineReport[] {
  return reports.all.filter((report) => ageOf(report, reports) <= overdueMs);
}

/** `servers` are the names of the NATS servers that are known. `findings` include those of `findingsOfMachines`. */
export function machinesOf(
  { members }: Pick<Cluster, "members">,
  servers: readonly string[],
  reports: Reports,
  findings: readonly StatusFinding[],
): MachineStatus[] {
  const reporting = reports.all.flatMap(({ name, role }) => (role === "server" ? name : []));
  const machines = [
    ...[...new Set([...servers, ...reporting])]
      .toSorted()
      .map((name) => ({ name, role: "server" }) as const),
    ...members.filter(({ retired }) => !retired),
  ];
  return machines.map(({ name, role }) => {
    const report = reports.all.find((one) => one.name === name);
    if (report === undefined) return { name, role, state: "unknown" };
    const { time, software, mayBeOffline, host } = report;
    const isMissed = findings.some((one) => one.code === "report-missing" && one.machine === name);
    const late = isMissed ? "missing" : "awaited";
    const silent = mayBeOffline ? "offline" : late;
    const jobs = report.jobs.map(({ subject: unit, time: succeeded }) => ({ unit, succeeded }));
    const state = ageOf(report, reports) > overdueMs ? silent : "reporting";
    return { name, role, state, ...(host !== undefined && { host }), time, software, jobs };
  });
}

/** A cluster of containers makes no reports at all, and the operators' hosts need not. */
export function findingsOfSilence(
  machines: readonly MachineStatus[],
  published: readonly MachineReport[],
): StatusFinding[] {
  if (published.every(({ mayBeOffline }) => mayBeOffline)) return [];
  return machines.flatMap(({ name, role, state }): StatusFinding | [] => {
    if (state !== "unknown" || role === "operator") return [];
    const text = `${role} ${name} has never reported, so the faults of its host are unknown: run thsm doctor there. If it has no thsm-report.timer, run thsm doctor --report --offline there once`;
    return { code: "unchecked", machine: name, cause: "report-never", text };
  });
}

export function deadlinesOf({ all }: Reports): Deadline[] {
  return all.flatMap(({ name: machine, deadlines }) =>
    deadlines.map(({ kind, subject, time }) => ({ kind, subject, time, machine })),
  );
}

type Reported = Pick<MachineReport, "name" | "role" | "findings">;

/** The findings in a report, as warnings. A machine speaks only for its own host. */
export function findingsIn(report: Reported): StatusFinding[] {
  return report.findings.map((one) => warningOf(report, one, "reports"));
}

function warningOf({ name, role }: Reported, found: ReportedFinding, verb: string): StatusFinding {
  const code =
    warningCodes.find((one) => one === found.code && faults[one].onHost) ?? "machine-fault";
  const text = `${role} ${name} ${verb}: ${found.text}. Run thsm doctor on its host`;
  return { code, machine: name, ...(found.cause && { cause: found.cause }), text };
}

/** What a report lacks is unknown. An update must be able to pass a machine that it has not reached yet. */
function findingsOfGap(report: MachineReport): StatusFinding[] {
  const { gap, role, name: machine, software, zones, zoneCount = 0 } = report;
  if (gap === undefined) return [];
  const part =
    zones.length < zoneCount
      ? `${zoneCount - zones.length} of its ${zoneCount} zones`
      : "all its backups or findings";
  const text = {
    older: `${role} ${machine} still runs ${software}, so this status lacks its faults, zones and backups: run thsm status on its host, and upgrade it`,
    invalid: `the report of ${role} ${machine}, which runs ${software}, cannot be read: run thsm doctor on its host`,
    cut: `the report of ${role} ${machine} has no room for ${part}: run thsm doctor on its host`,
  }[gap];
  const code = gap === "older" ? "restart-needed" : "unchecked";
  return [{ code, machine, cause: `report-${gap}`, text }];
}

/** What this host knows about the NATS servers, by their addresses. */
export interface KnownServers {
  readonly addresses?: readonly string[];
  /** The time since each last started or loaded a roster. */
  readonly unchangedMs?: ReadonlyMap<string, number> | undefined;
}

/** The warnings from a current report. Each states the report's age, because its cause may have been corrected since. */
function findingsOfReport(
  report: MachineReport,
  reports: Reports,
  { addresses, unchangedMs }: KnownServers,
): StatusFinding[] {
  const { role, name, time } = report;
  if (reports.own.includes(name)) return findingsIn(report);
  const verb = `reported ${roundedSpan((reports.nowMs - Date.parse(time)) / 1000)} ago`;
  return report.findings.flatMap((found) => {
    const [finding, { address }] = [warningOf(report, found, verb), found];
    if (address === undefined) return finding;
    // A report that a server is unreachable outlasts that server's return.
    if ((unchangedMs?.get(address) ?? Infinity) < ageOf(report, reports) + checkMs) return [];
    if (addresses?.includes(address) !== false) return finding;
    // The workstation is the first to know of a move, and signing needs no operator.
    if (role === "operator") return [];
    const text = `${role} ${name} ${verb}: it cannot connect to NATS at ${address}. Your own host does not use that address. ${movedAdvice(`the host of ${name}`)} there`;
    return Object.assign(finding, { text });
  });
}

/** `known` are the warnings that status has found itself. They are newer than any report. */
export function findingsOfMachines(
  reports: Reports,
  known: readonly StatusFinding[],
  nodes: readonly Pick<NodeStatus, "node" | "alive" | "beat">[] = [],
  servers: KnownServers = {},
): StatusFinding[] {
  const has = (code: string, node?: string): boolean =>
    known.some((one) => one.code === code && (node === undefined || one.node === node));
  const isNews = ({ code, machine = "" }: StatusFinding): boolean => {
    // The report adds the cause, but the node may be back by now.
    if (code === "node-away") return has(code, machine);
    // Every machine notices a server that is down.
    if (code === "server-away") return !has(code);
    if (code === "certificate-ends") return !has(code) || !reports.own.includes(machine);
    return code !== "agent-warning" || !(has(code) || has("agent-down"));
  };
  // A machine that has just booted has not reported yet. After a power cut, none has.
  const booted = nodes.filter(({ alive, beat = Infinity }) => alive && beat * 1000 < firstReportMs);
  // No node is heard until the streams have leaders, and a restarted agent has only the reports that it saved last.
  const uptimes = [...(servers.unchangedMs?.values() ?? [])].filter((ms) => ms < Infinity);
  const areServersNew = uptimes.length > 0 && uptimes.every((ms) => ms < firstReportMs);
  // An agent that only restarts must not hide a dead name server.
  const isPowerCut = areServersNew && nodes.every((one) => !one.alive || booted.includes(one));
  const isExcused = ({ name }: MachineReport): boolean =>
    isPowerCut || 2 * booted.length > nodes.length || booted.some(({ node }) => node === name);
  const missing = reports.all
    .filter((report) => !report.mayBeOffline && ageOf(report, reports) > overdueMs)
    .filter((report) => !isExcused(report))
    .map((report): StatusFinding => {
      const cause = nodes.some(({ node, alive }) => alive && node === report.name)
        ? "the node runs, but may be unable to start again, because a new process cannot log in to NATS with its files. Otherwise"
        : "its host is down or cannot log in to NATS,";
      const text = `${report.role} ${report.name} has not reported for ${roundedSpan(ageOf(report, reports) / 1000)}: ${cause} its clock is off, or thsm-report.timer does not run. Run thsm doctor there before you restart anything`;
      return { code: "report-missing", machine: report.name, text };
    });
  const reported = currentOf(reports).flatMap((report) =>
    findingsOfReport(report, reports, servers).filter(isNews),
  );
  // Each role on a host tries the same servers.
  const distinct = new Map(reported.map((one) => [one.text, one]));
  return [...distinct.values(), ...currentOf(reports).flatMap(findingsOfGap), ...missing];
}

/**
 * Whether another machine reports the next step of a procedure that its operator has begun. A first ceremony can take
 * days, so only the name server itself warns.
 */
export function isPendingStep({ cause, machine = "" }: StatusFinding, { own }: Reports): boolean {
  return cause === "KNOT_NO_SKR" && !own.includes(machine);
}

/** Longer than a restart of the daemon, or its change to another NATS server. */
export const silentMs = 5000;

/** The name servers whose daemon has fallen silent. This host has tried its own daemon. */
export function findingsOfPulses(
  { all, own }: Reports,
  silences: ReadonlyMap<string, number>,
): StatusFinding[] {
  // Containers and development clusters make no reports.
  return [...silences].flatMap(([name, ms]) => {
    const mayBeOffline = all.some((one) => one.name === name && one.mayBeOffline);
    if (mayBeOffline || own.includes(name) || ms <= silentMs) return [];
    const text = `NATS has not heard the daemon of client ${name} for ${roundedSpan(ms / 1000)}, so its applications may be unable to sign: the daemon is stopped or frozen, or its host is down or cut off. If that host is up, run thsm doctor there`;
    return { code: "daemon-away", machine: name, cause: "silent", text };
  });
}

/**
 * The cluster's verdict, corrected by the faults of this host, and of all name servers of a token. Another host's report
 * may be outdated, so it only casts doubt.
 */
export function withHostFaults(
  standing: Standing,
  { tokens }: Pick<Cluster, "tokens">,
  { all, own }: Pick<Reports, "all" | "own">,
  findings: readonly StatusFinding[],
): Standing {
  if (standing.signing === "fails") return standing;
  const faultsOf = (names: readonly string[]): StatusFinding["code"][] => {
    const codes = findings.flatMap(({ code, machine = "" }) =>
      names.includes(machine) ? code : [],
    );
    return [...new Set(codes)].filter((code) =>
      [...hostWarnings("stops", "may-stop"), "report-missing"].includes(code),
    );
  };
  const local = faultsOf(own);
  if (local.length > 0) {
    const signing = local.some((code) => faults[code].onHost === "stops") ? "fails" : "unknown";
    return withVerdict(standing, signing, `this host: ${local.join(" ")}`);
  }
  const stopped = tokens.flatMap(({ clients }) => {
    const servers = clients.filter((client) =>
      all.every((one) => one.name !== client || !one.mayBeOffline),
    );
    return servers.every((name) => faultsOf([name]).length > 0) ? servers : [];
  });
  const parts = [...new Set(stopped)].map((name) => `${name}: ${faultsOf([name]).join(" ")}`);
  return parts.length === 0 ? standing : withVerdict(standing, "unknown", parts.join("; "));
}
