/**
 * `thsm audit list`: prints one line for each signing request.
 *
 * @module
 */
import {
  formatFinding,
  formatSigningLine,
  listSignings,
  narrowed,
  readKeyRecords,
} from "../../audit/index.js";
import { printMessage, printWarning } from "../../base/process/terminal.js";
import { namersLines } from "../../admin/auditing/views/report.js";
import { oneLine } from "../../base/util/one-line.js";
import { selectZone, withKeyId } from "../../admin/auditing/key-scope.js";
import {
  jobsOf,
  scopeOf,
  warnOfUnknownMembers,
  jobsFlag,
  keyNamesOf,
  openLog,
  relianceLines,
  scopeFlags,
  sourceFlags,
  zoneFlag,
} from "./source.js";
import { command, type Row } from "../row.js";
import { print } from "../run.js";
import { omitUndefined } from "../../base/util/defined-fields.js";

export const auditList: Row = command({
  description: "list signing requests with their time, client, key, nodes and outcome",
  flags: {
    ...sourceFlags,
    ...scopeFlags,
    ...zoneFlag,
    "--client <name>": "show only requests from this client",
    "--node <name>": "show only requests that were sent to this node",
    "--failures": "show only requests that did not end with valid signatures",
    ...jobsFlag,
  },
  help: `
--json prints one object per line. Messages and signatures are verified as they
are listed. Findings go to standard error, as does a warning if --zone may have
missed keys.

Example:
  thsm audit list --json | jq -r 'select(.elapsedMs > 500) | .rid'`,
  exitCodes: { 3: "at least one finding" },
  async run(flags, context) {
    const { client, node, failures } = flags;
    const filter = omitUndefined({ client, node, failures });
    const asked = scopeOf(flags);
    const { source: whole, cluster } = await openLog(flags, context);
    const names = await keyNamesOf(flags);
    const zone =
      flags.zone === undefined ? undefined : await selectZone(flags.zone, whole, cluster, names);
    // Before the lines, because the reader of a pipe may stop early.
    for (const caveat of zone?.caveats ?? []) printWarning(oneLine(caveat));
    const scope = zone ? { ...asked, keys: zone.keys } : await withKeyId(asked, whole);
    const source = await narrowed(whole, { ...scope, client });
    const titles = zone?.titles ?? names.titlesOf(await readKeyRecords(source, cluster), cluster);
    const namers = new Set<string>();
    // The lines are the progress, so only the ending is shown.
    context.progress("");
    let lines = 0;
    let findings = 0;
    const items = listSignings(source, cluster, {
      ...filter,
      scope,
      titles,
      recombine: false,
      threads: jobsOf(flags.jobs),
    });
    for await (const item of items) {
      if (item.type === "signing") {
        lines++;
        for (const name of titles.get(item.line.key)?.namedBy ?? []) namers.add(name);
        print(context, { value: item.line, text: formatSigningLine(item.line) });
      } else if (item.finding.severity === "finding") {
        findings++;
        printMessage(formatFinding(item.finding));
      }
    }
    if (lines === 0) warnOfUnknownMembers(cluster, filter);
    return {
      notes: [...relianceLines(source.earlier), ...namersLines(namers)],
      ending: `${lines} requests, ${findings} findings`,
      isClean: findings === 0,
    };
  },
});
