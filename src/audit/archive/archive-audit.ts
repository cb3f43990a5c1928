/** @module Audits a whole archive with a bookmark, and remembers the outcome until the next audit. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { unlessRefused } from "../../errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { readIfPresent, writeFileDurably } from "../../identity/secret-file.js";
import { IsCount, IsTime, MayBeAbsent } from "../../streams/fields.js";
import { parseJson, validated } from "../../validation/validate.js";
import { isReported, type Finding } from "../checks/findings.js";
import { auditReport, type AuditReport } from "../checks/report.js";
import { verifyHistory, type VerifyOptions } from "../checks/verify.js";
import { readAcknowledgements } from "../history/acknowledgements.js";
import { readBookmark, writeBookmark } from "../history/bookmark.js";
import type { Mark } from "../history/positions.js";
import type { HistorySource } from "../history/sources.js";
import type { Archiver } from "./append.js";

/** The report lists this many. `thsm audit verify` prints all. */
const maxFindings = 1000;

export class LastAudit {
  @IsTime() readonly time!: string;
  @IsCount() readonly findings!: number;
  /** The archive's faults that this audit saw. Acknowledged ones must not make every run audit again. */
  @MayBeAbsent() @IsCount() readonly faults?: number;
}

function outcomeFile(directory: string): string {
  return join(directory, "last-audit.json");
}

/** Undefined if an audit is due. */
export async function readLastAudit(directory: string): Promise<LastAudit | undefined> {
  const bytes = await readIfPresent(outcomeFile(directory));
  return (
    bytes && unlessRefused(() => validated(LastAudit, parseJson(bytes), "ERR_INVALID_ARGUMENT"))
  );
}

/** Makes an audit due, also for the next run if this one is killed. */
export async function forgetLastAudit(directory: string): Promise<void> {
  await rm(outcomeFile(directory), { force: true });
}

export async function auditArchive(
  archiver: Archiver,
  configFile: string,
  time: string,
  options: VerifyOptions,
): Promise<AuditReport> {
  const { archive, cluster } = archiver;
  const { directory } = archive;
  const acknowledgements = await readAcknowledgements(configFile, archiver);
  const source = { ...archive.source, acknowledgements };
  const path = join(directory, "bookmark");
  // This bookmark only saves time, because the receipts protect the segments. It stops matching when parts are added
  // before its end, superseded or damaged, and then everything is verified again.
  const bookmark = await readBookmark(path, archiver).catch(() => undefined);
  let { report, mark } = await verify(source, cluster, {
    ...options,
    ...(bookmark && { bookmark }),
  });
  if (mark === undefined || report.summary.byCode.AUDIT_ROLLED_BACK !== undefined)
    ({ report, mark } = await verify(source, cluster, options));
  // A failure to save it must not hide the findings.
  if (mark !== undefined)
    await writeBookmark(path, mark, archiver, archiver.key).catch(() => undefined);
  const outcome: LastAudit = { time, findings: report.summary.findings, faults: archive.faults };
  await writeFileDurably(outcomeFile(directory), `${JSON.stringify(outcome)}\n`, 0o644);
  return report;
}

async function verify(
  source: HistorySource,
  cluster: Cluster,
  options: VerifyOptions,
): Promise<{ report: AuditReport; mark: Mark | undefined }> {
  let mark: Mark | undefined;
  const findings: Finding[] = [];
  const run = verifyHistory(source, cluster, {
    ...options,
    onMark: (next) => (mark = next),
  });
  for (;;) {
    const { done, value } = await run.next();
    if (done === true) return { report: auditReport(value, findings), mark };
    // Damage is reported last, and explains the others.
    const isListed = findings.length < maxFindings || value.code.startsWith("AUDIT_ARCHIVE_");
    if (isReported(value) && isListed) findings.push(value);
  }
}
