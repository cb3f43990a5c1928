/** @module `thsm audit acknowledge`: lists findings, and signs the list once the auditor confirms it. */
import { hash } from "node:crypto";
import {
  findingId,
  formatFinding,
  readKskReport,
  verifyHistory,
  type Finding,
} from "../../audit/index.js";
import { HsmError } from "../../base/errors.js";
import { printMessage, prompted } from "../../base/process/terminal.js";
import { auditorOf } from "../../admin/auditing/history.js";
import { jobsOf, openLog, sourceFlags } from "./source.js";
import { command, type Row } from "../row.js";

const question = "To acknowledge this list, type a reason. To cancel, press Enter: ";

export const auditAcknowledge: Row = command({
  description: "sign a list of findings, so that this auditor's audits report them as notes",
  args: { "[selection...]": "codes or ids of findings or notes (default: all findings)" },
  flags: {
    ...sourceFlags,
    "--reason <text>": "why these findings need no further action",
    "--confirm <code>":
      "sign the list with this code (default: ask on a terminal, or else print it)",
  },
  exitCodes: { 3: "the list is not confirmed" },
  async run({ selection, reason = "", confirm, ...flags }, context) {
    if (confirm !== undefined && reason.trim() === "")
      throw new HsmError("ERR_INVALID_ARGUMENT", "specify a reason with --reason");
    const threads = jobsOf(undefined);
    const history = await openLog(flags, context);
    const accounted = (await readKskReport(auditorOf(flags).configFile))?.findings ?? [];
    const findings = accounted.filter((one) => isSelected(one, selection));
    const isAccounted = (word: string): boolean =>
      word.startsWith("AUDIT_KSK_") || findings.some((one) => shortId(one) === word);
    // Verifying the audit log can take hours, and the KSKs' findings do not come from it.
    const needsAudit = selection.length === 0 || !selection.every(isAccounted);
    for await (const one of needsAudit
      ? verifyHistory(history.source, history.cluster, { threads })
      : [])
      if (isSelected(one, selection)) findings.push(one);
    if (findings.length === 0)
      throw new HsmError("ERR_INVALID_ARGUMENT", "nothing matches: see thsm audit verify");
    const code = hash("sha256", findings.map(findingId).toSorted().join()).slice(0, 32);
    if (confirm !== undefined && confirm !== code)
      throw new HsmError("ERR_CONFLICT", "the list has changed: repeat without --confirm");
    const lines = findings.map((one) => `${shortId(one)} ${formatFinding(one)}`);
    const isAsked = confirm === undefined && process.stdin.isTTY && process.stdout.isTTY;
    if (isAsked) printMessage(lines.splice(0).join("\n"));
    const given = isAsked ? (await prompted(question)).trim() : confirm && reason;
    const file = given ? await history.acknowledge({ reason: given, findings }) : undefined;
    const text = [
      ...lines,
      file === undefined
        ? `To acknowledge this list, repeat the command with --confirm ${code} --reason TEXT`
        : `Wrote ${file}${needsAudit ? ". If this auditor archives, run thsm audit archive --now" : ""}`,
    ];
    return { value: { version: 1, findings, code, file }, text, isClean: file !== undefined };
  },
});

function isSelected(finding: Finding, selection: readonly string[]): boolean {
  if (selection.length === 0) return finding.severity === "finding";
  const isNamed = selection.includes(finding.code) || selection.includes(shortId(finding));
  return isNamed && finding.acknowledged === undefined;
}

export function shortId(finding: Finding): string {
  return findingId(finding).slice(0, 12);
}
