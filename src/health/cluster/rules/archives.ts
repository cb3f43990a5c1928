/** @module The rules on the archives of the audit log. */
import { isRotated } from "../../../streams/layout/eviction.js";
import { receiptMs } from "../../../streams/topics/receipts.js";
import { dayMs, hourMs } from "../../../base/util/durations.js";
import { unchecked } from "../../findings.js";
import { describeStreams } from "../stream-status.js";
import type { View } from "../view.js";
import { listAnswering, note, type Findings, type Rule } from "./rule.js";

export const archiveRules: readonly Rule[] = [checkReceipts, checkUnarchived, checkAuditors];

/** In a new cluster, the auditor may not be installed yet. */
const firstRunMs = 2 * hourMs;
/** Far above the 15 % at which a segment is due. */
const unarchivedShare = 0.5;

function* checkReceipts({ archives, tracker, nowMs }: View): Findings {
  if (tracker && !archives) yield unchecked("the auditors' receipts");
  for (const { auditor, receipt, sinceMs } of archives ?? []) {
    const ageMs = nowMs - sinceMs;
    const what = receipt
      ? `last archived ${Math.floor(ageMs / dayMs)} days ago`
      : "has not archived anything yet";
    const text = `auditor ${auditor} ${what} according to THSM_KEY, so the streams may not be trimmed: run thsm audit archive on its host, and check thsm-archive.timer`;
    if (ageMs >= (receipt ? receiptMs : firstRunMs))
      yield { code: "archive-overdue", text, runOn: [auditor] };
  }
}

function* checkUnarchived(view: View): Findings {
  const runOn = view.cluster.roster?.archiving ?? [];
  const remedy = "run thsm audit archive --now on each archiving auditor";
  for (const { stream, evicts, lost, unarchived } of describeStreams(view)) {
    const fraction = unarchived?.fraction ?? 0;
    if (lost !== undefined) {
      const text = `${stream} has lost ${lost} entries that no archive has, and evicts more: ${remedy} (docs/operate/audit.md, “After a gap”)`;
      const step =
        runOn.length > 0 ? { runOn } : { cause: "no-auditor", runOn: listAnswering(view) };
      yield { code: "entries-lost", text, streams: [stream], ...step };
    } else if (fraction >= unarchivedShare) {
      const text = `${stream} is ${Math.floor(100 * fraction)} % full of entries that are not archived, and ${evicts ? "evicts them" : "stops signing"} at 100 %: ${remedy}`;
      yield { code: "archive-behind", text, streams: [stream], runOn };
    }
  }
}

function* checkAuditors({ cluster: { roster, rosters }, streams }: View): Findings {
  // A roster that names no archiving auditors in so many words shows that the end is intended.
  const last = rosters.findLast((one) => one.archiving.length > 0 || one.change?.archiving);
  if (roster?.archiving.length === 0 && last?.archiving.length) {
    const text = `no auditor has archived since the retirement of ${last.archiving.join(", ")}, so the streams are not trimmed: run thsm cluster change --archiving NAME, or confirm the end with --archiving ''`;
    yield { code: "archiving-ended", text };
  }
  const isTrimmed = streams.some(
    ({ stream, info }) => isRotated(stream) && info && info.state.first_seq > 1,
  );
  if (roster?.archiving.length === 1 && isTrimmed)
    yield note(
      `only auditor ${roster.archiving[0]} has the trimmed entries of the audit log: back up its archive, or add a second archiving auditor`,
    );
}
