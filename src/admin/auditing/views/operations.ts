/** @module The tables of imports, backups, redeals, restores, rehearsals and destructions. */
import type { KeyOperation } from "../../../audit/index.js";
import { count, counted } from "../../../base/util/format.js";
import { markup, type Content, type Html } from "../../../base/html/markup.js";
import { code, section, when } from "../../../base/html/parts.js";
import { type Report, keyIn } from "./report.js";
import { table } from "../../../base/html/table.js";

/** Each kind has its own limit, so that routine rollovers cannot displace a restore. */
const maxPerKind = 1000;
/** The same at the top of the report, where the findings must not be pushed out of sight. */
const maxLeading = 3;
/** So few are all shown at the top, whatever their kinds. */
const few = 8;

/** The log has one operation for each key, so one rehearsal is many operations. */
const gravest: readonly (readonly [noun: string, rest: string, (one: KeyOperation) => boolean])[] =
  [
    ["restore", "", ({ kind, isUnfinished }) => kind === "restore" && isUnfinished !== true],
    ["key", " in an unfinished restore or rehearsal", ({ isUnfinished }) => isUnfinished === true],
    ["import", "", ({ kind }) => kind === "import"],
    ["redeal", " with a dealer", ({ kind, hadDealer }) => kind === "redeal" && hadDealer === true],
    ["backup", " tested in a rehearsal", ({ kind }) => kind === "rehearsal"],
    ["destruction", "", ({ kind }) => kind === "destruction"],
  ];

/** These operations are legitimate and so cause no finding, but an auditor must see them first. */
export function gravestSection(report: Report): Html {
  const groups = gravest
    .map(([noun, rest, test]) => ({ noun, rest, all: report.operations.filter(test) }))
    .filter(({ all }) => all.length > 0);
  const total = groups.reduce((sum, { all }) => sum + all.length, 0);
  if (total === 0) return markup``;
  const newest = groups.flatMap(({ all }) => all.slice(total > few ? -maxLeading : 0).toReversed());
  const totals = groups
    .map(({ noun, rest, all }) => `${counted(all.length, noun)}${rest}`)
    .join(", ");
  const part =
    newest.length === total
      ? ""
      : ` These are ${newest.length} of the ${count(total)}: the newest of each kind.`;
  const caption = `During a restore, a rehearsal, an import or a redeal with a dealer, the client holds the whole private key.${part} “Key operations” has the details of all.`;
  const rows = newest.map((one) => cellsOf(report, one));
  return markup`<section><h2>Restores, exposures and destructions</h2>
<p><strong>${totals}.</strong> Check that each was intended.</p>
${table(caption, titles, rows)}</section>`;
}

export function operationsSection(report: Report): Html {
  const { operations } = report;
  const seen = new Map<KeyOperation["kind"], number>();
  const newestFirst = operations.toReversed().filter(({ kind }) => {
    seen.set(kind, (seen.get(kind) ?? 0) + 1);
    return (seen.get(kind) ?? 0) <= maxPerKind;
  });
  const left = operations.length - newestFirst.length;
  const more = left === 0 ? "" : ` The ${count(left)} oldest are listed only with --json.`;
  const rows = table(
    `All operations in the audit log, newest first. “Entry” is the position in the stream THSM_KEY.${more}`,
    [...titles, "Details", "#Entry"],
    newestFirst.map((one) => cellsOf(report, one).concat([one.text, code(one.seq)])),
  );
  return section(
    "operations",
    "Key operations",
    rows,
    "No key was imported, backed up, redealt, restored or destroyed.",
  );
}

const titles = ["Time", "Operation", "Key", "Client", "Approved by"];

function cellsOf(report: Report, operation: KeyOperation): Content[] {
  const { time, kind, isUnfinished, client, approvedBy } = operation;
  return [
    when(time),
    markup`<strong class="keep">${kind}</strong>${isUnfinished && " or rehearsal, unfinished"}`,
    keyIn(report, operation),
    client,
    approvedBy.join(", ") || "–",
  ];
}
