/** @module `thsm audit unexplained`: lists the signatures that the saved versions of zones do not explain. */
import { access, constants, stat } from "node:fs/promises";
import { findUnexplained, type UnexplainedReport } from "../../audit/index.js";
import { withKeyId } from "../../admin/auditing/key-scope.js";
import { oneLine } from "../../base/util/one-line.js";

import {
  requireMatch,
  scopeOf,
  openLog,
  relianceLines,
  scopeFlags,
  sourceFlags,
} from "./source.js";
import { command, type Row } from "../row.js";
import { cannotRead } from "../../base/util/small-file.js";
import { presentLines } from "../../base/util/lists.js";

const shownRequests = 5;
const reasons = {
  invalid: "does not verify",
  "no-key": "names a key that no DNSKEY record in the files has",
  unsupported: "has an unsupported type or algorithm; for a type, save the zone with kdig +generic",
} as const;

export const auditUnexplained: Row = command({
  description: "list the requested signatures that the saved versions of your zones do not explain",
  args: { "<file...>": "signed zone files, transfers by dig or kdig, or output of kjournalprint" },
  flags: { ...sourceFlags, ...scopeFlags },
  help: `
Verifies the RRSIGs in the files, and compares them with the requests for all
keys. A request is explained if its RRSIG is in a file, or if it signed data
that the zone had at that time.

Specify the journals of all signers, and start the period where they start. One
file may have many zones. A whole version of each zone must precede its changes.

The command does not find a false record that was published in the zone, and
does not verify the audit log.
See docs/repair/incidents.md, “Account for the signatures”.

Example:
  thsm audit unexplained --since 2026-03-01 signer1.journal signer2.journal`,
  exitCodes: {
    2: "a file or the audit log could not be read, or no request matches",
    3: "a request is unexplained or missing, or an RRSIG does not verify",
  },
  async run({ file: files, ...flags }, context) {
    const scope = scopeOf(flags);
    const { source, cluster } = await openLog(flags, context);
    // Reading the log can take hours.
    for (const file of files) await requireReadable(file).catch(cannotRead(file));
    const report = await findUnexplained(files, source, cluster, {
      scope: await withKeyId(scope, source),
      onProgress: context.progress,
    });
    requireMatch(report.requested + report.missingEntries);
    const faults = report.unexplained + report.missingEntries + report.rrsigs.invalid;
    return {
      value: report,
      text: linesOf(report).map(oneLine),
      notes: relianceLines(report.earlier),
      isClean: faults === 0,
    };
  },
});

async function requireReadable(file: string): Promise<void> {
  await access(file, constants.R_OK);
  if (!(await stat(file)).isFile()) throw new Error("it is not a regular file");
}

function linesOf(report: UnexplainedReport): string[] {
  const { requested, published, discarded, unexplained, missingEntries, rrsigs } = report;
  const unverified = rrsigs.invalid + rrsigs["no-key"] + rrsigs.unsupported;
  return presentLines([
    ...report.groups.flatMap(
      ({ client, application, session, key, label, inputs, first, last, requests }) => [
        `UNEXPLAINED ${inputs} by client ${client}${application === undefined ? "" : ` (${application})`} in session ${session} with key ${key} ${JSON.stringify(label)}, ${first} to ${last}`,
        ...requests.slice(0, shownRequests).map(({ time, rid }) => `  ${time} request ${rid}`),
      ],
    ),
    ...report.unverified.map(
      ({ file, line, owner, type, reason }) =>
        `${file}, line ${line}: the RRSIG of ${owner} ${type} ${reasons[reason]}`,
    ),
    ...report.zones.map(
      ({ zone, versions, longestValiditySeconds: seconds }) =>
        `zone ${zone}: ${versions} versions; the longest validity is ${(seconds / 86_400).toFixed(1)} days`,
    ),
    missingEntries > 0 &&
      `${missingEntries} entries of THSM_REQ are missing or unreadable, and may hide signatures: run thsm audit verify`,
    !report.isSearchComplete &&
      "the search for discarded signatures reached its limit: add the missing journals, or shorten the period",
    `${rrsigs.valid} RRSIGs are valid, and ${unverified} are not verified`,
    `${requested} signatures were requested: ${published} are in the files, ${discarded} are discarded signatures of published data, ${unexplained} are unexplained`,
  ]);
}
