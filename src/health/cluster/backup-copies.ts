/**
 * @module Where each key's current backup is, by the files that machines have read and reported. A client whose report
 * cannot tell is never taken to lack a file. Pure.
 */
import type { BackupCopy } from "../../client/keys/margins.js";
import { dayMs } from "../../base/util/durations.js";
import { isKeptBy } from "../../keys/current-backups.js";
import { copyMark, isUnread, type MachineReport } from "../../streams/channels/machine-report.js";
import { ageOf, judgeReport } from "./machines.js";
import { oncePerView, type View } from "./view.js";

/** Covers the difference between two clocks, and the checks between the listing of the directory and the report. */
const writtenMs = 30_000;
/** A keeper asks every minute. */
const copiedMs = 300_000;
/** A ceremony host that has missed two quarterly ceremonies may be dead. */
const restMs = 183 * dayMs;

interface Whereabouts {
  /** By key. Empty if no running machine has the file, and absent if that is unknown. */
  readonly copies: Map<string, BackupCopy[]>;
  /** The keys whose file not even a dead machine is known to have. */
  readonly missing: Set<string>;
  /** By key, once the copies are due: the members that should have one and report none, and whether others cannot tell. */
  readonly late: Map<string, { readonly without: readonly string[]; readonly isUnsure: boolean }>;
}

/** A report whose body is unread may list files too. */
function mayListFiles(report: MachineReport): boolean {
  return isUnread(report)
    ? ["client", "auditor"].includes(report.role)
    : report.copies !== undefined;
}

/** Undefined for a dead machine. A ceremony host is off on purpose, and one that boots has yet to report. */
function describeCopy(report: MachineReport, view: View): BackupCopy | undefined {
  const { name: machine, time: lastRead, role, zoneCount = 0 } = report;
  const state = judgeReport(report, view);
  if (state === "reporting") return { machine };
  const isResting =
    state === "offline" && role === "client" && zoneCount === 0 && ageOf(report, view) < restMs;
  return isResting || state === "awaited" ? { machine, lastRead } : undefined;
}

export const locateBackups: (view: View) => Whereabouts = oncePerView((view) => {
  const { cluster } = view;
  const { members, tokens, backupKeepers } = cluster;
  const serving = members.flatMap(({ name, retired }) => (retired ? [] : name));
  const machines = view.reports
    .filter((report) => serving.includes(report.name) && mayListFiles(report))
    .toSorted((a, b) => a.name.localeCompare(b.name))
    .map((report) => ({
      name: report.name,
      timeMs: Date.parse(report.time),
      marks: new Set(report.copies),
      isWhole: report.copies !== undefined && !report.hasMoreCopies,
      copy: describeCopy(report, view),
    }));
  // Other warnings name a report that is incomplete. Where no machine reports, none can be expected.
  const unsure = new Set([
    ...machines.flatMap(({ name, isWhole, copy }) =>
      isWhole || !copy || copy.lastRead ? [] : name,
    ),
    ...serving.filter(
      (name) => !view.expectsReports && view.reports.every((one) => one.name !== name),
    ),
  ]);
  // The newest roster may have turned the copies on, or added a keeper.
  const rosterTime = view.history.events.findLast(({ kind }) => kind === "roster")?.time;
  const rosterMs = rosterTime ? Date.parse(rosterTime) : 0;
  const found: Whereabouts = { copies: new Map(), missing: new Set(), late: new Map() };
  for (const backup of view.backups) {
    const { keyId, token, hash, client, sinceMs } = backup;
    const mark = copyMark(hash);
    const holders = machines.filter(({ marks }) => marks.has(mark));
    const copies = holders.flatMap(({ copy }) => copy ?? []);
    // A machine that has not reported since the backup was made is no reason to assume a copy.
    const recent = machines.filter(({ timeMs }) => sinceMs + writtenMs < timeMs);
    const lacking = recent.filter(({ isWhole, marks }) => isWhole && !marks.has(mark));
    const { clients = [] } = tokens.find(({ name }) => name === token) ?? {};
    // A retired client's files belong on its successor, which may be any client of the token.
    const owners = serving.includes(client) ? [client] : clients;
    const isMissing =
      holders.length === 0 &&
      lacking.length === recent.length &&
      lacking.some(({ name }) => owners.includes(name));
    if (isMissing) found.missing.add(keyId);
    if (holders.length > 0 || isMissing) found.copies.set(keyId, copies);
    const keepers = [...clients.filter((one) => isKeptBy(cluster, one, backup)), ...backupKeepers];
    const without = keepers.filter((name) => copies.every(({ machine }) => machine !== name));
    const isDue = Math.max(sinceMs, rosterMs) + copiedMs < view.nowMs;
    const sure = without.filter((name) => !unsure.has(name));
    if (isDue) found.late.set(keyId, { without: sure, isUnsure: sure.length < without.length });
  }
  return found;
});

/** Whether two machines have these copies, and one of them is no node. The loss of all nodes must leave a backup. */
export function isSpread(copies: readonly BackupCopy[], view: View): boolean {
  const { byMember, ofNodes } = listHosts(view);
  const hosts = new Set(copies.map(({ machine }) => byMember.get(machine)));
  return hosts.size >= 2 && !hosts.isSubsetOf(ofNodes);
}

/** Members that report one host name share a machine. */
const listHosts = oncePerView(({ reports, cluster }) => {
  const byMember = new Map(reports.map(({ name, host }) => [name, host ?? `member ${name}`]));
  const ofNodes = new Set(cluster.parties.flatMap(({ name }) => byMember.get(name) ?? []));
  return { byMember, ofNodes };
});
