/** @module The rules on what machines report of themselves, and on their silence. */
import type { MachineReport } from "../../../streams/channels/machine-report.js";
import { addressOf } from "../../../streams/connection/greetings.js";
import { roundedSpan } from "../../../base/util/durations.js";
import { unchecked, type StatusFinding } from "../../findings.js";
import { zoneKeyName } from "../../key-names.js";
import {
  ageOf,
  isCurrent,
  isLasting,
  judgeReport,
  listMachines,
  silentMs,
  toWarning,
} from "../machines.js";
import { findStandIns } from "../peers.js";
import type { View } from "../view.js";
import { applyRules, note, type Findings, type Rule } from "./rule.js";
import { movedAdvice, serverRules } from "./servers.js";

export const machineRules: readonly Rule[] = [checkReported, checkGaps, checkSilence, checkPulses];

/** A report can describe a connection that failed this long before it. */
const checkMs = 15_000;

function* checkReported(view: View): Findings {
  // What status has seen itself is newer than any report.
  const known = new Set(applyRules(serverRules, view).findings.map(({ code }) => code));
  const isNews = ({ code, machine = "" }: StatusFinding): boolean => {
    // The report adds the cause, but the node may be back by now.
    if (code === "node-away")
      return view.nodes.some(({ node, alive }) => node === machine && !alive);
    if (code === "agent-warning") return !known.has(code) && !known.has("agent-down");
    // Every machine notices a server that is down.
    if (code === "server-away") return !known.has(code);
    return code !== "certificate-ends" || !known.has(code) || !view.own.includes(machine);
  };
  const reported = view.reports.flatMap((report) => [...readFindings(report, view)]).filter(isNews);
  // Each role on a host tries the same servers.
  for (const finding of new Map(reported.map((one) => [one.text, one])).values()) {
    // A first ceremony can take days, so only the name server itself warns.
    const isPending = finding.cause === "KNOT_NO_SKR" && !view.own.includes(finding.machine ?? "");
    yield isPending ? note(finding.text) : finding;
  }
}

/** Each warning states the report's age, because its cause may have been corrected since. */
function* readFindings(report: MachineReport, view: View): Iterable<StatusFinding> {
  const { role, name, time, findings } = report;
  const isOwn = view.own.includes(name);
  const verb = isOwn
    ? "reports"
    : `reported ${roundedSpan((view.nowMs - Date.parse(time)) / 1000)} ago`;
  for (const found of isCurrent(report, view) ? findings : findings.filter(isLasting)) {
    const warning = toWarning(report, found, verb);
    const greeting = view.greetings.find(({ server }) => addressOf(server) === found.address);
    const zones = report.zones.flatMap(({ zone, cause }) =>
      cause && cause === found.zoneCause ? zoneKeyName(zone) : [],
    );
    if (zones.length > 0 && !report.hasOnlyKeys) yield { ...warning, zones };
    else if (isOwn || found.address === undefined) yield warning;
    else if (greeting) {
      // A report that a server is unreachable outlasts that server's return.
      const { unchangedMs = Infinity } = view.agents.get(greeting.name ?? "") ?? {};
      if (unchangedMs >= ageOf(report, view) + checkMs) yield warning;
    } else if (role !== "operator") {
      // The workstation is the first to know of a move, and signing needs no operator.
      const text = `${role} ${name} ${verb}: it cannot connect to NATS at ${found.address}. Your own host does not use that address. ${movedAdvice(`the host of ${name}`)} there`;
      yield { ...warning, text };
    }
  }
}

/** What a report lacks is unknown. An update must be able to pass a machine that it has not reached yet. */
function* checkGaps(view: View): Findings {
  for (const report of view.reports) {
    const { gap, role, name: machine, software, zones, zoneCount = 0 } = report;
    if (gap === undefined || !isCurrent(report, view)) continue;
    const part =
      zones.length < zoneCount
        ? `${zoneCount - zones.length} of its ${zoneCount} zones`
        : "all its backups or findings";
    const text = {
      older: `${role} ${machine} still runs ${software}, so this status lacks its faults, zones and backups: run thsm status on its host, and upgrade it`,
      invalid: `the report of ${role} ${machine}, which runs ${software}, cannot be read: run thsm doctor on its host`,
      cut: `the report of ${role} ${machine} has no room for ${part}: run thsm doctor on its host`,
    }[gap];
    yield {
      code: gap === "older" ? "restart-needed" : "unchecked",
      machine,
      cause: `report-${gap}`,
      text,
    };
  }
}

function* checkSilence(view: View): Findings {
  const { reports, nodes, greetings, agents } = view;
  if (!view.isAnswered && greetings.every(({ name }) => name === undefined || agents.has(name)))
    yield unchecked(
      "the machines' reports",
      "no agent answered. Run thsm doctor on the NATS servers",
    );
  for (const report of reports.filter((one) => judgeReport(one, view) === "missing")) {
    const cause = nodes.some(({ node, alive }) => alive && node === report.name)
      ? "the node runs, but may be unable to start again, because a new process cannot log in to NATS with its files. Otherwise"
      : "its host is down or cannot log in to NATS,";
    const text = `${report.role} ${report.name} has not reported for ${roundedSpan(ageOf(report, view) / 1000)}: ${cause} its clock is off, or thsm-report.timer does not run. Run thsm doctor there before you restart anything`;
    yield { code: "report-missing", machine: report.name, text };
  }
  for (const { name, role, state } of listMachines(view)) {
    const text = `${role} ${name} has never reported, so the faults of its host are unknown: run thsm doctor there. If it has no thsm-report.timer, run thsm doctor --report --offline there once`;
    if (view.expectsReports && state === "unknown" && role !== "operator")
      yield { code: "unchecked", machine: name, cause: "report-never", text };
  }
}

function* checkPulses(view: View): Findings {
  const { cluster, reports, own, silences } = view;
  for (const [name, ms] of silences) {
    // This host has tried its own daemon, and the agents remember that of a client that has left its tokens.
    if (ms <= silentMs || own.includes(name) || cluster.tokensOf(name).length === 0) continue;
    if (
      reports.some((one) => one.name === name && one.mayBeOffline) ||
      findStandIns(view).has(name)
    )
      continue;
    const text = `NATS has not heard the daemon of client ${name} for ${roundedSpan(ms / 1000)}, so its applications may be unable to sign: the daemon is stopped or frozen, or its host is down or cut off. If that host is up, run thsm doctor there`;
    yield { code: "daemon-away", machine: name, cause: "silent", text };
  }
}
