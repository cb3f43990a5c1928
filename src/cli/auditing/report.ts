/**
 * `thsm audit report`: runs an audit and writes an HTML report.
 *
 * @module
 */
import { auditReport } from "../../audit/index.js";
import { HsmError, wrapError } from "../../base/errors.js";
import { writeFileDurably } from "../../identity/secret-file.js";
import { auditorOf } from "../../admin/auditing/history.js";
import { withKeyId } from "../../admin/auditing/key-scope.js";
import {
  requireMatch,
  scopeOf,
  jobsFlag,
  judgeAudit,
  openLog,
  recombineFlag,
  relianceLines,
  scopeFlags,
  sourceFlags,
  verifyOptions,
} from "./source.js";
import { collectReport } from "../../admin/auditing/views/collect.js";
import { renderPage } from "../../admin/auditing/views/page.js";
import { KeyNames } from "../../health/key-names.js";
import { dirname } from "node:path";
import { command, type Input, type Row } from "../row.js";

export const auditHtmlReport: Row = command({
  description: "verify the audit log and write an HTML report with findings and statistics",
  flags: {
    ...sourceFlags,
    ...scopeFlags,
    ...jobsFlag,
    ...recombineFlag,
    "--html <file>": { help: "write the report to this file", writes: "file" },
  },
  help: `
The checks are those of thsm audit verify. The report is one file. It shows who
signed with which key, each key's history, and the transcripts of guards and
ceremonies.

With --key, the report omits the other keys, and the sessions that did not use
this key. Findings that concern no single key, such as a gap, remain.
With any filter, it relies on the archive's latest audit for the other entries.

With --json, the same data is printed as one object, and --html is optional.`,
  exitCodes: {
    3: "at least one finding",
  },
  async run(flags, context) {
    if (flags.html === undefined && context.json !== true)
      throw new HsmError("ERR_INVALID_ARGUMENT", "specify an output: --html report.html or --json");
    const scope = scopeOf(flags);
    const { source, cluster } = await openLog(flags, context);
    const report = await collectReport(source, cluster, {
      recombine: flags.recombine,
      scope: await withKeyId(scope, source),
      asked: describeScope(flags),
      ...verifyOptions(flags, context),
    });
    const { summary, statistics, findings, operations, exposures, transcripts } = report;
    requireMatch((summary.selected ?? 1) + summary.findings + operations.length);
    const names = await KeyNames.read(dirname(auditorOf(flags).configFile));
    if (flags.html !== undefined) await writePage(flags.html, renderPage({ ...report, names }));
    return {
      value: { ...auditReport(summary, findings), statistics, operations, exposures, transcripts },
      text: `wrote ${flags.html}: ${summary.findings} findings, ${summary.notes} notes`,
      notes: relianceLines(summary.earlier),
      ...judgeAudit(summary),
    };
  },
});

function describeScope({ since, until, session, key }: Input<typeof scopeFlags>): string[] {
  const flags = { since, until, session, key };
  return Object.entries(flags).flatMap(([name, value]) =>
    value === undefined ? [] : [`--${name} ${value}`],
  );
}

async function writePage(file: string, text: string): Promise<void> {
  try {
    await writeFileDurably(file, text);
  } catch (cause) {
    throw wrapError("ERR_INVALID_ARGUMENT", `cannot write ${file}`, cause);
  }
}
