/**
 * The report's verdict and its tables of findings.
 *
 * @module
 */
import { adviceFor, severities, type Finding, type FindingCode } from "../../audit/index.js";
import { count, counted } from "../format.js";
import { untrusted, markup, type Content, type Html } from "../html/markup.js";
import type { Report } from "./report.js";
import { table } from "../html/table.js";

export function verdict({ summary, statistics, isRecombined }: Report): Html {
  const { findings, notVerified } = summary;
  const isClean = findings === 0;
  const title = isClean
    ? `No problems found${summary.byCode.AUDIT_ACKNOWLEDGED === undefined ? "" : " that are not acknowledged"}`
    : `${counted(findings, "finding")}: the audit log is not clean`;
  const made = isRecombined
    ? ""
    : " Signatures were not recombined from their shares (--no-recombine).";
  const left = [
    ...(notVerified === 0 ? [] : [`${counted(notVerified, "input")} excluded by the filters`]),
    ...(summary.inFlight === 0
      ? []
      : [`${counted(summary.inFlight, "check")} deferred to the next audit`]),
    ...(summary.notJudged === 0
      ? []
      : [
          `${counted(summary.notJudged, "check")} that need the exports of earlier rotations, or the archive, or evicted entries`,
        ]),
  ];
  return markup`<section class="verdict ${isClean ? "good" : "bad"}" aria-label="Verdict">
<span class="sign" aria-hidden="true">${isClean ? "✓" : "✗"}</span>
<div><strong>${title}</strong>
<p>The audit checked ${counted(statistics.signatures, "signature")}, the records of who requested them and which nodes took part, and the history of each key.${made}</p>
${left.length === 0 ? "" : markup`<p>Not verified: ${left.join(", ")}.</p>`}</div>
</section>`;
}

export function findingsSection({ summary, findings }: Report, severity: "finding" | "note"): Html {
  const kinds = Object.keys(severities)
    .filter(isCode)
    .map((code): [FindingCode, number] => [code, summary.byCode[code] ?? 0])
    .filter(([code, many]) => many > 0 && severities[code] === severity);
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
    .map(([code, many]) => {
      const { meaning, advice } = adviceFor[code];
      return [markup`<code>${code}</code>`, count(many), withCode(meaning), withCode(advice)];
    }),
)}${table(
    all > listed.length ? `The first ${listed.length} of ${count(all)}` : `All ${severity}s`,
    ["Stream and entries", "Description", "Code"],
    listed.map((one) => [where(one), untrusted(one.text), markup`<code>${one.code}</code>`]),
  )}</section>`;
}

/** The advice marks commands and names with backticks. */
function withCode(text: string): Content {
  return text
    .split("`")
    .map((part, index) => (index % 2 === 0 ? part : markup`<code>${part}</code>`));
}

function where({ stream, seq }: Finding): Html {
  return markup`<code>${stream} ${seq.join(", ")}</code>`;
}

function isCode(text: string): text is FindingCode {
  return Object.hasOwn(severities, text);
}
