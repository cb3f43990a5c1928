/** @module The dashboard's sections on deadlines, approvals and events. */
import type { ClusterStatus, Deadline, WarningCode } from "../../diagnosis/index.js";
import { dayMs } from "../../util/durations.js";
import { keyText } from "../../util/key-groups.js";
import { minute, span } from "../format.js";
import { markup, tag, untrusted, type Html } from "../html/markup.js";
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
    return [
      deadlineNames.get(kind) ?? kind,
      untrusted(subject),
      markup`<span class="keep">${minute(time)}</span>`,
      left,
    ];
  });
  return markup`<section id="deadlines"><h2>Deadlines</h2>
${rows.length === 0 ? markup`<p class="quiet">None is known.</p>` : table(`The ${mostPerKind} earliest of each kind.`, ["What", "Of", "When", "#Left"], rows)}</section>`;
}

export function approvalsSection({ proposals = [], findings }: ClusterStatus): Html {
  const pending = [
    ...proposals,
    ...findings.flatMap(({ code, text }) => (approvalCodes.has(code) ? text : [])),
  ];
  return markup`<section id="approvals"><h2>Pending approvals</h2>
${pending.length === 0 ? markup`<p class="quiet">None.</p>` : markup`<ul>${pending.map((text) => markup`<li>${untrusted(text)}</li>`)}</ul>`}</section>`;
}

export function eventsSection({ events = [] }: ClusterStatus): Html {
  const rows = events.map(({ time, kind, keyId, text, ...names }) => [
    markup`<span class="keep">${minute(time)}</span>`,
    kind,
    untrusted(keyId === undefined ? "" : keyText({ keyId, ...names })),
    untrusted(text),
  ]);
  return markup`<section id="events"><h2>Restores, destructions and roster changes</h2>
${rows.length === 0 ? markup`<p class="quiet">None.</p>` : table("The newest first. The audit report lists all.", ["Time", "Event", "Key", "Details"], rows)}</section>`;
}
