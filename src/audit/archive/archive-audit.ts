/** @module Audits an archive, daily in part and weekly as a whole, and remembers the outcome until the next audit. */
import { stat, readdir } from "node:fs/promises";
import { join } from "node:path";
import { HsmError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { writeFileDurably } from "../../identity/secret-file.js";
import { readStateFile } from "../../identity/state-file.js";
import { IsCount, IsTime, MayBeAbsent } from "../../streams/wire/fields.js";
import { dayMs, hourMs } from "../../base/util/durations.js";
import { findingId } from "../checks/acknowledged.js";
import { isAbsence, isReported, type Finding } from "../checks/findings.js";
import { auditReport, type AuditReport } from "../checks/report.js";
import { consumeAudit, verifyHistory, type VerifyOptions } from "../checks/verify.js";
import { readAcknowledgements } from "../history/acknowledgements.js";
import { readBookmark, writeBookmark } from "../history/bookmark.js";
import type { Mark } from "../history/positions.js";
import { byStream, type HistorySource } from "../history/sources.js";
import { appendFile, rm } from "../../base/process/files.js";
import type { Archiver } from "./append.js";
import { recordAudit } from "./audit-record.js";
import { awaitMessages, awaitNothing, type Absences, type Repeat } from "./late-messages.js";

/** The report lists this many. `thsm audit verify` prints all. */
const maxFindings = 1000;
/** The first daily audit after this time reads everything, so damage is found within a week. */
const wholeAfterMs = 6 * dayMs;

/** `fromSegment` is absent after an audit of the whole archive. */
export type ArchiveAudit = AuditReport & { readonly fromSegment?: number };
type Verified = { report: AuditReport; mark: Mark | undefined; absences: Absences };

class LastAudit {
  @IsTime() readonly time!: string;
  @IsCount() readonly findings!: number;
  /** The archive's faults that this audit saw. Acknowledged ones must not make every run audit again. */
  @MayBeAbsent() @IsCount() readonly faults?: number;
  /** The newest segment that it read. */
  @MayBeAbsent() @IsCount() readonly segment?: number;
}

function outcomeFile(directory: string): string {
  return join(directory, "last-audit.json");
}

/** Undefined if an audit is due. */
export function readLastAudit(directory: string): Promise<LastAudit | undefined> {
  return readStateFile(LastAudit, outcomeFile(directory));
}

/** Makes an audit due, also for the next run if this one is killed. */
export async function forgetLastAudit(directory: string): Promise<void> {
  await rm(outcomeFile(directory), { force: true });
}

/**
 * Whether a segment that the last audit has covered was written to since, which the auditor never does. After findings, a
 * restored file counts too, although it may have its old modification time.
 */
export async function hasChanged({ directory, segments }: Archiver["archive"]): Promise<boolean> {
  const last = await readLastAudit(directory);
  if (last === undefined) return false;
  const { mtimeMs: auditedMs } = await stat(outcomeFile(directory));
  for (const { directory: segment, receipt } of segments) {
    if (receipt.segment > (last.segment ?? 0)) continue;
    for (const name of [".", ...(await readdir(segment).catch(() => []))]) {
      const found = await stat(join(segment, name)).catch(() => undefined);
      const changedMs = found?.[last.findings > 0 ? "ctimeMs" : "mtimeMs"] ?? 0;
      if (changedMs > auditedMs && changedMs <= Date.now()) return true;
    }
  }
  return false;
}

/** Has one byte for each audit that has begun since the last one that finished. */
function attemptsFile(directory: string): string {
  return join(directory, "audit-attempts");
}

/** An audit that keeps failing must not run every minute. A single failure may be only a restart. */
export async function auditPause(directory: string): Promise<HsmError | undefined> {
  const { size = 0, mtimeMs = 0 } = (await stat(attemptsFile(directory)).catch(() => {})) ?? {};
  if (size < 2 || Math.abs(Date.now() - mtimeMs) >= hourMs) return undefined;
  const text = `the last ${size} audits of the archive did not finish, so the next waits for an hour: run thsm audit archive --now`;
  return new HsmError("ERR_CONFLICT", text);
}

/** `repeat` is set if late messages are the only reason for this audit. */
export async function auditArchive(
  archiver: Archiver,
  configFile: string,
  time: string,
  options: VerifyOptions,
  repeat?: Repeat,
): Promise<ArchiveAudit> {
  const { archive, cluster } = archiver;
  await appendFile(attemptsFile(archive.directory), ".");
  const last = await readLastAudit(archive.directory);
  const acknowledgements = await readAcknowledgements(configFile, archiver);
  const audit = (source: HistorySource, bookmark?: Mark): Promise<Verified> =>
    verify({ ...source, acknowledgements }, cluster, { ...options, ...(bookmark && { bookmark }) });
  const path = join(archive.directory, "bookmark");
  // This bookmark only saves time, because the receipts protect the segments. It stops matching when parts are added
  // before its end, superseded or damaged, and then everything is verified again.
  const bookmark = await readBookmark(path, archiver).catch(() => undefined);
  const isRecent = Math.abs(Date.now() - Date.parse(bookmark?.time ?? "")) < wholeAfterMs;
  const from = last?.findings === 0 ? last.segment : repeat?.fromSegment;
  const start = archive.segments.find(({ receipt }) => receipt.segment === from);
  // Only an audit of everything reports findings, so none is lost because its entries are no longer read.
  const isDaily = isRecent && last !== undefined && start !== undefined;
  const part = isDaily && (await audit(archive.since(start)).catch(() => undefined));
  const isEnough = part && part.report.clean && archive.faults <= (last.faults ?? 0);
  let { report, mark, absences } = isEnough ? part : await audit(archive.source, bookmark);
  if (mark === undefined || report.summary.byCode.AUDIT_ROLLED_BACK !== undefined)
    ({ report, mark, absences } = await audit(archive.source));
  const faults = isEnough ? last.faults : archive.faults;
  const outcome = { time, findings: report.summary.findings, faults, segment: archive.highest };
  if (!report.clean) {
    const fromSegment = part && hasAllFindings(part.report, report) ? from : undefined;
    const repeats = repeat?.repeats ?? 0;
    await awaitMessages(archive, { audit: time, fromSegment, repeats }, absences);
  } else await awaitNothing(archive.directory);
  await recordAudit(archiver, time, report, isEnough ? start : undefined);
  await writeFileDurably(outcomeFile(archive.directory), `${JSON.stringify(outcome)}\n`, 0o644);
  await rm(attemptsFile(archive.directory), { force: true });
  // It is saved last, because it lets the next audits skip old entries. A failure must not hide the findings.
  if (mark !== undefined && !isEnough)
    await writeBookmark(path, mark, archiver, archiver.key).catch(() => undefined);
  return isEnough ? { ...report, fromSegment: start.receipt.segment } : report;
}

/** False if in doubt, because a report does not list every finding of a long series. */
function hasAllFindings(part: AuditReport, whole: AuditReport): boolean {
  const ids = new Set(part.findings.map(findingId));
  const shared = whole.findings.filter(
    (one) => one.severity === "finding" && ids.has(findingId(one)),
  );
  return shared.length === whole.summary.findings;
}

async function verify(
  source: HistorySource,
  cluster: Cluster,
  options: VerifyOptions,
): Promise<Verified> {
  let mark: Mark | undefined;
  const findings: Finding[] = [];
  const absences = byStream(() => 0);
  const run = verifyHistory(source, cluster, { ...options, onMark: (next) => (mark = next) });
  const summary = await consumeAudit(run, (finding) => {
    const { code, stream, seq } = finding;
    if (isAbsence(code) && stream !== "THSM_DEAL")
      absences[stream] = Math.max(absences[stream], seq[0] ?? 0);
    // Damage is reported last, and explains the others.
    const isListed = findings.length < maxFindings || code.startsWith("AUDIT_ARCHIVE_");
    if (isReported(finding) && isListed) findings.push(finding);
  });
  return { report: auditReport(summary, findings), mark, absences };
}
