/** @module Shows the warnings of `thsm status` as the doctor's findings, each with a suggested command. */
import { sizedStreams, sizeFlagsLike } from "../../streams/layout/settings.js";
import { streamNames } from "../../streams/wire/subjects.js";
import { developmentRemedy } from "../cluster/next-step.js";
import type { ClusterStatus } from "../cluster/types.js";
import { faultOf, faults, type DoctorCode } from "../faults.js";
import type { StatusFinding } from "../findings.js";
import type { DoctorRun } from "./doctor-run.js";
import { remedy } from "../remedies.js";

/** The doctor is stricter than status, which must not warn on a busy host. */
export const clockLimitMs = 1000;

const republishing =
  "the streams still republish, so one malformed message can crash a NATS server: the agents remove that setting on nats-server 2.10 or later";

const unrelated: readonly DoctorCode[] = ["SERVER_OLD", "ZONE", "KNOT_ZONE"];

type View = Pick<ClusterStatus, "findings"> & Partial<ClusterStatus>;

export function reportWarnings(run: DoctorRun, view: View): void {
  if (view.streams?.some(({ republishes }) => republishes)) run.note(republishing);
  for (const finding of view.findings) {
    if (isExplained(run, finding, view)) continue;
    if (finding.code === "stream-missing") reportMissing(run, finding, view);
    else if (finding.code === "node-halted") reportHalted(run, finding.node ?? "", finding.text);
    else reportWarning(run, finding, view);
  }
}

/** Whether a more detailed finding names the cause. */
function isExplained(
  run: DoctorRun,
  { code, node, machine, keys, zones, cause }: StatusFinding,
  view: View,
): boolean {
  // Of this host's own zones, status adds only what their comparison with other signers shows.
  const isOwn = run.facts.residents.some(({ name }) => name === machine);
  if (
    isOwn &&
    zones &&
    (cause === "key-lost" || run.facts.zones.some((one) => one.cause && one.cause === cause))
  )
    return true;
  // A fault of one key, or of one zone, explains no fault of another key or of the cluster.
  const related = view.findings.filter(
    (one) => !keys || !one.keys || one.keys.some((key) => keys.includes(key)),
  );
  const known = [...run.findings.map((one) => faults[one.code]), ...related.map(faultOf)];
  if (known.some(({ replaces }) => replaces?.includes(code))) return true;
  // These depend on more than the codes.
  const isLimited = run.has("SETTING_WRONG", "max_payload");
  const explained: Partial<Record<StatusFinding["code"], boolean>> = {
    "permission-denied":
      node === undefined && run.findings.some((one) => one.code === "PERMISSION_MISSING"),
    "no-signing": run.findings.some((one) => !unrelated.includes(one.code)),
    "server-stopped": isLimited,
    "cannot-publish": isLimited,
    "node-away": machine !== undefined,
  };
  return explained[code] === true;
}

function reportWarning(run: DoctorRun, finding: StatusFinding, view: View): void {
  const { code, text, node, machine, keys: [key] = [], streams: [stream] = [] } = finding;
  const host = machine ?? node;
  const { doctor = "STATUS", remedy: own, blocksRestart = false, isSilence } = faultOf(finding);
  // A guard forbids the dealer that this remedy would use.
  const isForbidden =
    code === "resharing-limit" && view.guardedKeys?.some(({ keyId }) => keyId === key) === true;
  const usual =
    (isForbidden ? undefined : own) ?? (host ? (isSilence ? "startHost" : "onItsHost") : "status");
  // Trimming keeps all of THSM_KEY.
  const name = usual === "growStream" && stream === streamNames.keys ? "growKeys" : usual;
  const command =
    developmentRemedy(view.developmentDir, [finding]) ??
    remedy(name, { HOST: host, NODE: node, KEY: key, STREAM: stream });
  // Several members of one host see the same fault, each at another moment.
  const subjects = {
    "node-away": node,
    "clock-off": node ?? "here",
    "stream-leaderless": "leader",
  };
  const subject = new Map(Object.entries(subjects)).get(code) ?? stream ?? text;
  run.of("cluster").add({ code: doctor, text, fix: command, blocksRestart }, subject);
}

/** The command gives a lost stream a capacity in proportion to the others, never the small default. */
function reportMissing(run: DoctorRun, { streams: missing = [] }: StatusFinding, view: View): void {
  // A node that has halted has seen the streams before, so their store is probably only misplaced.
  const hasHalted = view.findings.some(({ code }) => code === "node-halted");
  if (hasHalted || missing.includes(streamNames.keys)) {
    const advice = `missing streams: ${missing.join(", ")}. Mount or put back the original store on the NATS servers, and do not create the streams again. If the store is lost, see docs/repair/recovery.md. For a new cluster, run thsm join on all NATS servers`;
    run.report("STREAM_MISSING", advice, remedy("findStore"), "streams");
    return;
  }
  const lost = sizedStreams.filter((kind) => missing.includes(streamNames[kind]));
  const sizes = sizedStreams.map((kind) => [
    kind,
    view.streams?.find(({ stream }) => stream === streamNames[kind])?.maxBytes,
  ]);
  const flags = view.streams?.length
    ? sizeFlagsLike(Object.fromEntries(sizes), lost)
    : lost.map((kind) => `--${kind} SIZE`).join(" ");
  const advice = `missing streams: ${missing.join(", ")}. If a store with them still exists, put it back. Otherwise create them on the admin workstation with the capacity that they had or need (docs/operate/storage.md, “Stream capacity”). If they existed before, the audit log has lost their entries: see docs/repair/recovery.md`;
  run.report(
    "STREAM_MISSING",
    advice,
    `thsm cluster provision --dir ./cluster ${flags}`.trim(),
    "streams",
  );
}

/** A node refuses to sign only if the streams differ from what it has seen. */
export function reportHalted(run: DoctorRun, node: string, reason: string): void {
  const text = `${reason} (docs/repair/incidents.md, “The audit log was altered”). If NATS was started on an empty, older or foreign store, mount or put back the original store, and restart NATS. Do not create the streams again, which makes matters worse`;
  run.report("NODE_REFUSES", text, remedy("audit"), node);
}
