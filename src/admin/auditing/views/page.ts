/**
 * Renders a report as one HTML page that loads nothing, runs no script, and escapes all text from the audit
 * log. A summary for managers comes first, then the details for auditors, the statistics and the transcripts.
 *
 * @module
 */
import { softwareVersion } from "../../../base/package.js";
import { ceremonySections } from "./ceremonies.js";
import { checksSection } from "./checks.js";
import { counted, minute } from "../../../base/util/format.js";
import { untrusted, markup } from "../../../base/html/markup.js";
import { findingsSection, verdict } from "./findings.js";
import {
  keysSection,
  latencySection,
  livesSection,
  nodesSection,
  tiles,
  usersSection,
  usesSection,
} from "./activity.js";
import { gravestSection, operationsSection } from "./operations.js";
import { streamsSection, failuresSection } from "./record.js";
import type { Report } from "./report.js";
import { style } from "../../../base/html/style.js";
import { pageHead, policyFor } from "../../../base/html/head.js";

function period({ statistics, summary }: Report): string {
  if (statistics.period === undefined) return "";
  const { firstMs, lastMs } = statistics.period;
  const entries = summary.earlier ? "of which the audit read entries" : "which has entries";
  return `, ${entries} from ${minute(firstMs)} to ${minute(lastMs)}`;
}

export function renderPage(report: Report): string {
  const { cluster, madeAt, scope, summary } = report;
  const asked =
    scope.length === 0
      ? markup`the whole audit log`
      : markup`the audit log (filters:${scope.map((one) => markup` <code>${one}</code>`)})`;
  const title = `${summary.findings === 0 ? "Clean" : counted(summary.findings, "finding")} – audit of ${cluster}`;
  return String(markup`${pageHead(title, style, policyFor(style))}
<body>
<header>
<h1>Audit of ${untrusted(cluster)}</h1>
<p class="quiet">Generated on ${minute(madeAt.toISOString())} by version ${softwareVersion} from ${asked}${period(report)}. All times are UTC.</p>
</header>
<main>
${verdict(report)}
${tiles(report)}
${gravestSection(report)}
${findingsSection(report, "finding")}
${keysSection(report)}
${usesSection(report)}
${operationsSection(report)}
${livesSection(report)}
${findingsSection(report, "note")}
${checksSection(report)}
${latencySection(report)}
${nodesSection(report)}
${failuresSection(report)}
${usersSection(report)}
${streamsSection(report)}
${ceremonySections(report)}</main>
<footer><p class="quiet">This report summarises one audit and is not itself a proof.
To repeat the audit, run <code>thsm audit verify</code>. To verify the audit log with standard tools, see docs/security/verify.md.</p></footer>
</body>
</html>
`);
}
