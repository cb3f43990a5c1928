/** @module Describes the audit of a key's statements, and the history of its guards. */
import { formatFinding, type AuditedStatements, type Transcript } from "../../audit/index.js";
import { oneLine } from "../../base/util/one-line.js";
import { alignColumns } from "../../base/util/columns.js";
import { counted } from "../../base/util/format.js";
import { factsOf, titleOf } from "../../admin/auditing/views/transcript-text.js";
import { relianceLines } from "./source.js";
import type { Result } from "../row.js";

export function summaryLines(transcript: Transcript): string[] {
  return [
    titleOf(transcript),
    ...alignColumns(factsOf(transcript)).map((line) => `  ${oneLine(line)}`),
  ];
}

export function auditLines({ findings, open, isPartial, earlier }: AuditedStatements): string[] {
  return [
    ...findings.map(formatFinding),
    `The audit of this key has ${counted(open, "finding")}.`,
    ...relianceLines(earlier),
    ...(isPartial
      ? ["Older requests were not read, so RRSIGs may be missing: add --archive or --with."]
      : []),
  ];
}

/** Includes the key's operations, because a restore ends a guard. */
export function describeGuardHistory(audited: AuditedStatements): Result {
  const { transcripts, operations, open } = audited;
  const entries = [
    ...transcripts.map((one) => ({ seq: one.seq, text: summaryLines(one).join("\n") })),
    ...operations.map(({ seq, kind, client, time, text }) => ({
      seq,
      text: oneLine(`Operation: ${kind} by client ${client} at ${time}. ${text}`),
    })),
  ];
  const paragraphs = [
    ...(transcripts.length === 0 ? ["The key has never had a guard."] : []),
    ...entries.toSorted((one, other) => one.seq - other.seq).map(({ text }) => text),
    auditLines(audited).join("\n"),
  ];
  return { value: { version: 1, ...audited }, text: paragraphs.join("\n\n"), isClean: open === 0 };
}
