/**
 * `thsm audit list`: prints one line for each signing request.
 *
 * @module
 */
import { formatFinding, formatSigningLine, listSignings, narrowed } from "../../audit/index.js";
import { printMessage } from "../../base/process/terminal.js";
import { withKeyId } from "../../admin/auditing/key-scope.js";
import {
  jobsOf,
  scopeOf,
  warnOfUnknownMembers,
  jobsFlag,
  openLog,
  relianceLines,
  scopeFlags,
  sourceFlags,
} from "./source.js";
import { command, type Row } from "../row.js";
import { print } from "../run.js";
import { omitUndefined } from "../../base/util/defined-fields.js";

export const auditList: Row = command({
  description: "list signing requests with their time, client, key, nodes and outcome",
  flags: {
    ...sourceFlags,
    ...scopeFlags,
    "--client <name>": "show only requests from this client",
    "--node <name>": "show only requests that were sent to this node",
    "--failures": "show only requests that did not end with valid signatures",
    ...jobsFlag,
  },
  help: `
--json prints one object per line. Messages and signatures are verified as they
are listed. Findings go to standard error.

Example:
  thsm audit list --json | jq -r 'select(.elapsedMs > 500) | .rid'`,
  exitCodes: { 3: "at least one finding" },
  async run(flags, context) {
    const { client, node, failures } = flags;
    const filter = omitUndefined({ client, node, failures });
    const asked = scopeOf(flags);
    const { source: whole, cluster } = await openLog(flags, context);
    const scope = await withKeyId(asked, whole);
    const source = await narrowed(whole, { ...scope, client });
    // The lines are the progress, so only the ending is shown.
    context.progress("");
    let lines = 0;
    let findings = 0;
    const items = listSignings(source, cluster, {
      ...filter,
      scope,
      recombine: false,
      threads: jobsOf(flags.jobs),
    });
    for await (const item of items) {
      if (item.type === "signing") {
        lines++;
        print(context, { value: item.line, text: formatSigningLine(item.line) });
      } else if (item.finding.severity === "finding") {
        findings++;
        printMessage(formatFinding(item.finding));
      }
    }
    if (lines === 0) warnOfUnknownMembers(cluster, filter);
    return {
      notes: relianceLines(source.earlier),
      ending: `${lines} requests, ${findings} findings`,
      isClean: findings === 0,
    };
  },
});
