/**
 * The report's verdict and its tables of findings.
 *
 * @module
 */
import { adviceFor, formatReliance, severities, type FindingCode } from "../../../audit/index.js";
import { count, counted } from "../../../base/util/format.js";
import { markup, untrusted, type Content, type Html } from "../../../base/html/markup.js";
import { code, verdictBox } from "../../../base/html/parts.js";
import type { Report } from "./report.js";
import { table } from "../../../base/html/table.js";
import { presentLines } from "../../../base/util/lists.js";

export function verdict(report: Report): Html {
  const { summary, statistics, isRecombined, caveats } = report;
  const { findings, notVerified, inFlight, notJudged } = summary;
  const isClean = findings === 0;
  const title = isClean
    ? `No problems found${summary.byCode.AUDIT_ACKNOWLEDGED === undefined ? "" : " that are not acknowledged"}`
    : `${counted(findings, "finding")}: the audit log is not clean`;
  const made = isRecombined
    ? ""
    : " Signatures were not recombined from their shares (--no-recombine).";
  const left = presentLines([
    notVerified > 0 && `${counted(notVerified, "input")} excluded by the filters`,
    inFlight > 0 && `${counted(inFlight, "check")} deferred to the next audit`,
    notJudged > 0 &&
      `${counted(notJudged, "check")} that need the exports of earlier rotations, or the archive, or evicted entries`,
  ]);
  return verdictBox(
    isClean ? "good" : "bad",
    title,
    `The audit checked ${counted(statistics.signatures, "signature")}${statistics.decryptions === 0 ? "" : ` and ${counted(statistics.decryptions, "decryption")}`}, the records of who requested them and which nodes took part, and the history of each key.${made}${summary.earlier ? ` ${formatReliance(summary.earlier)}` : ""}`,
    left.length === 0 ? "" : `Not verified: ${left.join(", ")}.`,
    ...caveats.map(untrusted),
    assumption(report),
  );
}

function assumption({ fewestNodes }: Report): string {
  const nodes = fewestNodes === undefined ? "enough nodes" : counted(fewestNodes, "node");
  return `This result assumes that nobody has misused root access to ${nodes}. That access is enough to obtain a key, and to sign without a record. One team, or one Ansible controller, often has it. The audit cannot detect this, or the use of a key's backup or original file.`;
}

export function findingsSection({ summary, findings }: Report, severity: "finding" | "note"): Html {
  const kinds = Object.keys(severities)
    .filter(isCode)
    .map((kind): [FindingCode, number] => [kind, summary.byCode[kind] ?? 0])
    .filter(([kind, many]) => many > 0 && severities[kind] === severity);
  if (kinds.length === 0) return markup``;
  const listed = findings.filter((one) => one.severity === severity);
  const all = kinds.reduce((sum, [, many]) => sum + many, 0);
  const what = severity === "finding" ? "Finding" : "Note";
  return markup`<section><h2>${what}s</h2>
${table(
  severity === "finding"
    ? "Findings by code"
    : "Notes by code. A note is informational and does not fail the audit.",
  [what, "#Count", "Meaning", "What to do"],
  kinds
    .toSorted(([, one], [, other]) => other - one)
    .map(([kind, many]) => {
      const { meaning, advice } = adviceFor[kind];
      return [code(kind), many, withCode(meaning), withCode(advice)];
    }),
)}${table(
    all > listed.length ? `The first ${listed.length} of ${count(all)}` : `All ${severity}s`,
    ["Stream and entries", "Description", "Code"],
    listed.map((one) => [code(`${one.stream} ${one.seq.join(", ")}`), one.text, code(one.code)]),
  )}</section>`;
}

/** The advice marks commands and names with backticks. */
function withCode(text: string): Content {
  return text.split("`").map((part, index) => (index % 2 === 0 ? part : code(part)));
}

function isCode(text: string): text is FindingCode {
  return Object.hasOwn(severities, text);
}
