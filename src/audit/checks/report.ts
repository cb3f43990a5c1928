/** @module Formats the outcome of an audit as text, as JSON and as an exit code. */
import { oneLine } from "../../base/util/one-line.js";
import type { Finding } from "./findings.js";
import type { AuditSummary } from "./audit-items.js";
import { keptStreams } from "../../streams/wire/subjects.js";
import { presentLines } from "../../base/util/lists.js";

/** How an audit ends, as an exit code. */
export const auditExitCodes = {
  /** Everything was checked and nothing found; there may be notes. */
  clean: 0,
  /** The audit log or cluster.toml cannot be read, so the outcome is unknown. */
  unchecked: 2,
  findings: 3,
} as const;

/** The exit code of a completed audit. */
export function auditExitCode({ findings }: Pick<AuditSummary, "findings">): 0 | 3 {
  return findings === 0 ? auditExitCodes.clean : auditExitCodes.findings;
}

/** Formats a finding as one line, even if a sender's text has control characters. */
export function formatFinding({ code, severity, stream, seq, text }: Finding): string {
  const what = severity === "note" ? "note" : "FINDING";
  return oneLine(`${what} ${code} ${stream} ${seq.join(",")}: ${text}`);
}

/** The summary for a terminal; lines end with a line feed. */
export function formatSummary(summary: AuditSummary): string {
  const { requests, sessions, keys, results, signaturesValid, signaturesRecombined } = summary;
  const seconds = summary.durationMs / 1000;
  const rate = seconds > 0 ? `, ${Math.round(signaturesValid / seconds)} signatures/s` : "";
  const { decryptionsValid = 0 } = summary;
  const decryptions = decryptionsValid === 0 ? "" : ` and ${decryptionsValid} decryptions`;
  const lines = presentLines([
    ...keptStreams.map((stream) => {
      const { messages, last } = summary.streams[stream];
      return `${stream.padEnd(10)} ${messages} messages, up to entry ${last}`;
    }),
    `${keys} keys, ${sessions} sessions, ${requests} requests, ${results} results`,
    `${signaturesValid - decryptionsValid} signatures${decryptions} are valid, ${signaturesRecombined} were recombined from their shares`,
    ...summary.chainHeads.map(({ node, n, hash }) => `node ${node}: ${n} messages, newest ${hash}`),
    ...Object.entries(summary.byCode).map(([code, count]) => `${code}: ${count}`),
    summary.inFlight > 0 && `${summary.inFlight} checks are deferred to the next audit`,
    summary.notJudged > 0 &&
      `${summary.notJudged} checks were skipped because they need ${neededBy(summary)}`,
    summary.verifiedBefore > 0 &&
      `${summary.verifiedBefore} signatures were already verified by the audit that wrote the bookmark`,
    summary.notVerified + summary.outOfScope > 0 &&
      `excluded by the filters: ${summary.notVerified} inputs whose signatures were not verified, ${summary.outOfScope} findings and notes`,
    summary.repeats > 0 && `${summary.repeats} messages were stored more than once`,
    `${summary.findings} findings, ${summary.notes} notes in ${seconds.toFixed(1)} s${rate}`,
  ]);
  return lines.map((line) => `${line}\n`).join("");
}

function neededBy({ byCode }: AuditSummary): string {
  if (byCode.AUDIT_TRIMMED !== undefined) return "trimmed entries: add the archive with --archive";
  if (byCode.AUDIT_ROTATED !== undefined) return "earlier exports: specify these with --with";
  return "evicted entries";
}

/** An audit for programs. Its fields are not renamed within a `version`. */
export interface AuditReport {
  readonly version: 1;
  readonly clean: boolean;
  readonly summary: AuditSummary;
  readonly findings: readonly Finding[];
}

export function auditReport(summary: AuditSummary, findings: readonly Finding[]): AuditReport {
  return { version: 1, clean: summary.findings === 0, summary, findings };
}
