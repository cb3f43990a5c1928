/**
 * `thsm audit report`: runs an audit and writes an HTML report.
 *
 * @module
 */
import { auditReport } from "../../audit/index.js";
import { HsmError, wrapError } from "../../base/errors.js";
import { writeFileDurably } from "../../identity/secret-file.js";
import { selectZone, withKeyId } from "../../admin/auditing/key-scope.js";
import {
  requireMatch,
  scopeOf,
  jobsFlag,
  judgeAudit,
  keyNamesOf,
  openLog,
  recombineFlag,
  relianceLines,
  scopeFlags,
  sourceFlags,
  verifyOptions,
  zoneFlag,
} from "./source.js";
import { collectReport } from "../../admin/auditing/views/collect.js";
import { renderPage } from "../../admin/auditing/views/page.js";
import { printWarning } from "../../base/process/terminal.js";
import { oneLine } from "../../base/util/one-line.js";
import { command, type Input, type Row } from "../row.js";

export const auditHtmlReport: Row = command({
  description: "verify the audit log and write an HTML report with findings and statistics",
  flags: {
    ...sourceFlags,
    ...scopeFlags,
    ...zoneFlag,
    ...jobsFlag,
    ...recombineFlag,
    "--html <file>": { help: "write the report to this file", writes: "file" },
  },
  help: `
The checks are those of thsm audit verify. The report is one file. It shows who
signed with which key, each key's history, and the transcripts of guards and
ceremonies.

With --key or --zone, the report omits the other keys, and the sessions that
used only those. Findings that concern no single key, such as a gap, remain.
With --zone, it states whether keys of the zone may be missing.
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
    const names = await keyNamesOf(flags);
    const zone =
      flags.zone === undefined ? undefined : await selectZone(flags.zone, source, cluster, names);
    const caveats = zone?.caveats ?? [];
    const report = await collectReport(source, cluster, {
      recombine: flags.recombine,
      scope: zone ? { ...scope, keys: zone.keys } : await withKeyId(scope, source),
      names,
      caveats,
      asked: describeScope(flags),
      ...verifyOptions(flags, context),
    });
    const { summary, statistics, findings, operations, exposures, transcripts } = report;
    requireMatch((summary.selected ?? 1) + summary.findings + operations.length);
    if (flags.html !== undefined) await writePage(flags.html, renderPage(report));
    for (const caveat of caveats) printWarning(oneLine(caveat));
    const named = report.titles.entries().filter(([, { name }]) => name !== undefined);
    return {
      value: {
        ...auditReport(summary, findings),
        statistics,
        operations,
        exposures,
        transcripts,
        names: Object.fromEntries(named.map(([key, { name }]) => [key, name])),
        caveats,
      },
      text: `wrote ${flags.html}: ${summary.findings} findings, ${summary.notes} notes`,
      notes: relianceLines(summary.earlier),
      ...judgeAudit(summary),
    };
  },
});

function describeScope({
  since,
  until,
  session,
  key,
  zone,
}: Input<typeof scopeFlags & typeof zoneFlag>): string[] {
  const flags = { since, until, session, key, zone };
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
