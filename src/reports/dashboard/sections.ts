/** @module The dashboard's sections on deadlines, approvals and events. */
import type { ClusterStatus, Deadline, WarningCode } from "../../diagnosis/index.js";
import { dayMs } from "../../util/durations.js";
import { keyText } from "../../util/key-groups.js";
import { span } from "../format.js";
import { tag, untrusted, type Html } from "../html/markup.js";
import { items, section, when } from "../html/parts.js";
import { table } from "../html/table.js";

const approvalCodes: ReadonlySet<WarningCode> = new Set([
  "guard-pending",
  "redeal-unfinished",
  "restore-in-progress",
]);
const deadlineNames = new Map([
  ["rrsig", "RRSIGs expire"],
  ["skr", "Next SKR is due"],
  ["keys", "RSA keys run out"],
  ["certificate", "Certificate expires"],
  ["ca", "CA expires"],
  ["archive", "Next archive is due"],
  ["stream", "Stream is full"],
]);
const mostPerKind = 3;

export function deadlinesSection(status: ClusterStatus, nowMs: number): Html {
  // The section on zones has the expiry of their RRSIGs.
  const zones = new Set(status.zones?.flatMap(({ zone }) => [zone, `${zone}.`]));
  const deadlines = (status.deadlines ?? []).filter(
    ({ kind, subject }) => kind !== "rrsig" || !zones.has(subject),
  );
  const isShown = (one: Deadline): boolean =>
    (one.kind !== "stream" || Date.parse(one.time) - nowMs < 3650 * dayMs) &&
    deadlines.filter(({ kind }) => kind === one.kind).indexOf(one) < mostPerKind;
  const rows = deadlines.filter(isShown).map(({ kind, subject, time }) => {
    const leftMs = Date.parse(time) - nowMs;
    const left = leftMs < 0 ? tag("bad", `${span(-leftMs)} ago`) : span(leftMs);
    return [deadlineNames.get(kind) ?? kind, subject, when(time), left];
  });
  const caption = `The ${mostPerKind} earliest of each kind.`;
  return section(
    "deadlines",
    "Deadlines",
    table(caption, ["What", "Of", "When", "#Left"], rows),
    "None is known.",
  );
}

export function approvalsSection({ proposals = [], findings }: ClusterStatus): Html {
  const pending = [
    ...proposals,
    ...findings.flatMap(({ code, text }) => (approvalCodes.has(code) ? text : [])),
  ];
  return section(
    "approvals",
    "Pending approvals",
    pending.length === 0 ? "" : items(pending.map(untrusted)),
  );
}

export function eventsSection({ events = [] }: ClusterStatus): Html {
  const rows = events.map(({ time, kind, keyId, text, ...names }) => [
    when(time),
    kind,
    keyId && keyText({ keyId, ...names }),
    text,
  ]);
  return section(
    "events",
    "Restores, destructions and roster changes",
    table(
      "The newest first. The audit report lists all.",
      ["Time", "Event", "Key", "Details"],
      rows,
    ),
  );
}
