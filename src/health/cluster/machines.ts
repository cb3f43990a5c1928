/** @module Whether the reports that machines make of themselves are current, and what they contain. Pure. */
import { isUnread, type MachineReport } from "../../streams/channels/machine-report.js";
import type { ReportedFinding } from "../../streams/wire/finding.js";
import { faults, hostWarnings, warningCodes } from "../faults.js";
import type { StatusFinding } from "../findings.js";
import { isZoneCause, zoneCauses } from "../zone-causes.js";
import type { MachineStatus } from "./types.js";
import type { View } from "./view.js";

/** A timer reports every 80 seconds, and a check can wait for a silent server. */
export const overdueMs = 120_000;
const firstReportMs = 60_000;
/** Longer than a restart of the daemon, or its change to another NATS server. */
export const silentMs = 5000;

/** The findings that count even in an overdue report, because only a person can end them. */
export function isLasting({ code }: Pick<ReportedFinding, "code">): boolean {
  return code === "ksk-finding";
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
    if (!isPartial || !old || isUnread(old)) return fresh;
    const isOverdue = nowMs - Date.parse(old.time) > overdueMs;
    // Every user can check what stops all applications. A published finding has other words than a fresh one.
    const kept = old.findings
      .filter((one) => !isOverdue || isLasting(one))
      .filter(({ code }) => !hostWarnings("stops").some((one) => one === code))
      .filter(
        ({ code, cause }) =>
          !fresh.findings.some((one) => one.code === code && one.cause === cause),
      );
    const { zones, zonesTime, zoneCount = 0 } = fresh;
    const isWhole =
      zoneCount >= (old.zoneCount ?? Infinity) &&
      zones.every(({ cause = "" }) => !isZoneCause(cause) || zoneCauses[cause][0] !== "unknown");
    return Object.assign(
      {},
      isOverdue ? fresh : old,
      { findings: [...fresh.findings, ...kept] },
      fresh.copies && { copies: fresh.copies, hasMoreCopies: fresh.hasMoreCopies },
      isWhole && !isOverdue && { zones, zonesTime, zoneCount, hasOnlyKeys: false },
    );
  });
  return [...published.filter(({ name }) => own.every((one) => one.name !== name)), ...merged];
}

/** A report from the future would otherwise stay current after its host has died. */
export function ageOf({ time, name }: MachineReport, { nowMs, own }: View): number {
  return own.includes(name) ? 0 : Math.abs(nowMs - Date.parse(time));
}

export function isCurrent(report: MachineReport, view: View): boolean {
  return ageOf(report, view) <= overdueMs;
}

export function judgeReport(report: MachineReport, view: View): MachineStatus["state"] {
  if (isCurrent(report, view)) return "reporting";
  if (report.mayBeOffline) return "offline";
  const { nodes, agents } = view;
  // A machine that has just booted has not reported yet. After a power cut, none has.
  const booted = nodes.filter(({ alive, beat = Infinity }) => alive && beat * 1000 < firstReportMs);
  // No node is heard until the streams have leaders, and a restarted agent has only the reports that it saved last.
  // But an agent that only restarts must not hide a dead name server.
  const isPowerCut =
    agents.size > 0 &&
    agents.values().every(({ unchangedMs }) => unchangedMs < firstReportMs) &&
    nodes.every((one) => !one.alive || booted.includes(one));
  const isBooting =
    2 * booted.length > nodes.length || booted.some(({ node }) => node === report.name);
  return isPowerCut || isBooting ? "awaited" : "missing";
}

export function listMachines(view: View): MachineStatus[] {
  const { cluster, greetings, reports } = view;
  const servers = [...greetings, ...reports.filter(({ role }) => role === "server")];
  const names = [...new Set(servers.flatMap(({ name }) => name ?? []))].toSorted();
  const machines = [
    ...names.map((name) => ({ name, role: "server" }) as const),
    ...cluster.members.filter(({ retired }) => !retired),
  ];
  return machines.map(({ name, role }) => {
    const report = reports.find((one) => one.name === name);
    if (report === undefined) return { name, role, state: "unknown" };
    const { time, software, host } = report;
    const jobs = report.jobs.map((job) => ({ unit: job.subject, succeeded: job.time }));
    const state = judgeReport(report, view);
    return { name, role, state, ...(host && { host }), time, software, jobs };
  });
}

type Reported = Pick<MachineReport, "name" | "role" | "findings">;

/** The findings in a report that was made just now, as warnings. */
export function findingsIn(report: Reported): StatusFinding[] {
  return report.findings.map((one) => toWarning(report, one, "reports"));
}

/** A machine speaks only for its own host. */
export function toWarning(
  { name, role }: Reported,
  { code: claimed, cause, text }: ReportedFinding,
  verb: string,
): StatusFinding {
  const code = warningCodes.find((one) => one === claimed && faults[one].onHost);
  return {
    code: code ?? "machine-fault",
    machine: name,
    ...(cause && { cause }),
    text: `${role} ${name} ${verb}: ${text}. Run ${(code && faults[code].command) ?? "thsm doctor"} on its host`,
  };
}
