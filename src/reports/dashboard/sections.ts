/** @module The dashboard's sections on machines, deadlines, approvals and events. */
import type {
  ClusterStatus,
  Deadline,
  MachineStatus,
  NodeStatus,
  WarningCode,
} from "../../diagnosis/index.js";
import { dayMs, roundedSpan } from "../../util/durations.js";
import { keyText } from "../../util/key-groups.js";
import { counted, duration, minute } from "../format.js";
import { markup, untrusted, type Content, type Html } from "../html/markup.js";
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

function tag(kind: string, text: string): Html {
  return markup`<span class="tag ${kind}">${text}</span>`;
}

/** A cluster without a roster has no reports, so only its nodes are known. */
export function machinesSection(
  { machines, nodes, findings, standing }: ClusterStatus,
  nowMs: number,
): Html {
  const all =
    machines ??
    nodes.map(({ node: name }): MachineStatus => ({ name, role: "node", state: "unknown" }));
  const rows = all.map(({ name, role, state, time, software, jobs = [] }) => {
    const node = nodes.find((one) => one.node === name);
    const warnings = findings.filter((one) => (one.machine ?? one.node) === name).length;
    const isDown =
      node?.alive === false || (role === "server" && standing.servers.away.includes(name));
    const report = time === undefined ? "" : `${spanOf(nowMs - Date.parse(time))} ago`;
    const done = jobs.map(
      ({ unit, succeeded }) =>
        `${unit.replace(/^thsm-|[@.].*/g, "")} succeeded ${spanOf(nowMs - Date.parse(succeeded))} ago`,
    );
    return [
      untrusted(name),
      role,
      stateOf(isDown, warnings, node?.alive === true ? "reporting" : state),
      report,
      [...loadOf(node), ...done].join(", "),
      node?.software ?? software,
    ];
  });
  return markup`<section id="machines"><h2>Machines</h2>
${table("Each host with the packages checks itself twice a minute.", ["Name", "Role", "State", "Last report", "Activity", "Version"], rows)}</section>`;
}

function stateOf(isDown: boolean, warnings: number, state: MachineStatus["state"]): Content {
  if (isDown) return tag("bad", "down");
  if (state === "missing") return tag("bad", "silent");
  if (warnings > 0) return tag("warn", counted(warnings, "warning"));
  return state === "reporting"
    ? tag("good", "up")
    : tag("quiet", state === "unknown" ? "no report" : state);
}

function loadOf({ sharesPerSecond, latencyMs, lag = 0 }: Partial<NodeStatus> = {}): string[] {
  return [
    ...(sharesPerSecond === undefined ? [] : [`${sharesPerSecond} shares/s`]),
    ...(latencyMs === undefined ? [] : [`answered in ${duration(latencyMs)}`]),
    ...(lag > 0 ? [`${lag} behind`] : []),
  ];
}

function spanOf(ms: number): string {
  return roundedSpan(ms / 1000, { minute: "min", second: "s" });
}

export function deadlinesSection({ deadlines = [] }: ClusterStatus, nowMs: number): Html {
  const isShown = (one: Deadline): boolean =>
    (one.kind !== "stream" || Date.parse(one.time) - nowMs < 3650 * dayMs) &&
    deadlines.filter(({ kind }) => kind === one.kind).indexOf(one) < mostPerKind;
  const rows = deadlines.filter(isShown).map(({ kind, subject, time }) => {
    const leftMs = Date.parse(time) - nowMs;
    const left = leftMs < 0 ? tag("bad", `${spanOf(-leftMs)} ago`) : spanOf(leftMs);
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
