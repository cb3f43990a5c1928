/**
 * @module Where each key's current backup is, by the files that machines have read and reported. A client whose report
 * cannot tell is never taken to lack a file. Pure.
 */
import type { BackupCopy } from "../../client/keys/margins.js";
import { copyMark, isUnread, type MachineReport } from "../../streams/channels/machine-report.js";
import { isCurrent } from "./machines.js";
import { oncePerView, type View } from "./view.js";

/** Covers the difference between two clocks, and the checks between the listing of the directory and the report. */
const writtenMs = 30_000;
/** A keeper asks every minute. */
const copiedMs = 300_000;

interface Whereabouts {
  /** By key. Empty if no machine has the file, and absent if that is unknown. */
  readonly copies: Map<string, BackupCopy[]>;
  /** By key: the keepers that should have a copy by now, and have none. */
  readonly late: Map<string, string[]>;
}

/** A report whose body is unread may list files too. */
function mayListFiles(report: MachineReport): boolean {
  return isUnread(report)
    ? ["client", "auditor"].includes(report.role)
    : report.copies !== undefined;
}

export const locateBackups: (view: View) => Whereabouts = oncePerView((view) => {
  const { members, tokens, backupKeepers } = view.cluster;
  const serving = members.flatMap(({ name, retired }) => (retired ? [] : name));
  const machines = view.reports
    .filter((report) => serving.includes(report.name) && mayListFiles(report))
    .toSorted((a, b) => a.name.localeCompare(b.name))
    .map((report) => ({
      name: report.name,
      timeMs: Date.parse(report.time),
      marks: new Set(report.copies),
      isWhole: report.copies !== undefined && !report.hasMoreCopies,
      copy: { machine: report.name, ...(!isCurrent(report, view) && { lastRead: report.time }) },
    }));
  // The newest roster may have turned the copies on.
  const rosterTime = view.history.events.findLast(({ kind }) => kind === "roster")?.time;
  const rosterMs = rosterTime ? Date.parse(rosterTime) : 0;
  const found: Whereabouts = { copies: new Map(), late: new Map() };
  for (const { keyId, token, hash, client, sinceMs } of view.backups) {
    const mark = copyMark(hash);
    const copies = machines.flatMap(({ marks, copy }) => (marks.has(mark) ? copy : []));
    // A machine that has not reported since the backup was made is no reason to assume a copy.
    const recent = machines.filter(({ timeMs }) => sinceMs + writtenMs < timeMs);
    const lacking = recent.filter(({ isWhole, marks }) => isWhole && !marks.has(mark));
    // A retired client's files belong on its successor, which may be any client of the token.
    const owners = serving.includes(client)
      ? [client]
      : tokens.find(({ name }) => name === token)?.clients;
    const isMissing =
      lacking.length === recent.length && lacking.some(({ name }) => owners?.includes(name));
    if (copies.length > 0 || isMissing) found.copies.set(keyId, copies);
    const dueMs = Math.max(sinceMs, rosterMs) + copiedMs;
    const late = lacking.flatMap(({ name, timeMs }) =>
      backupKeepers.includes(name) && dueMs < timeMs ? name : [],
    );
    if (late.length > 0) found.late.set(keyId, late);
  }
  return found;
});
