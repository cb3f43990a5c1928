/** @module Chooses the one step that the person on call takes first. Pure. */
import { listText } from "../../base/util/key-groups.js";
import { doctorCodes, faultOf, faults, warningCodes } from "../faults.js";
import type { StatusFinding, WarningCode } from "../findings.js";
import { shellQuote } from "../host/fix-commands.js";
import { remedy } from "../remedies.js";
import { hostsOf, residentText, type Host } from "./hosts.js";
import { memberOf, problemsOf } from "./problems.js";
import type { ClusterStatus, Standing } from "./types.js";

interface Candidate {
  readonly finding: StatusFinding;
  /** The warning that explains it, or else the same one. */
  readonly cause: StatusFinding;
  readonly host: Host | undefined;
  readonly rank: number;
}

/** A member or NATS server. Only a report tells the name of its host. */
interface Place {
  readonly name: string;
  readonly host?: Host | undefined;
}

const mostNamed = 4;
const stopped: readonly WarningCode[] = ["node-away", "server-away", "agent-down", "daemon-away"];

/** The fault, its machines, and what to do on which host. It has no times, so it changes only with the fault. */
export function nextStep(status: ClusterStatus): string | undefined {
  const candidates = rankFindings(status);
  const [first] = candidates;
  if (first === undefined) return undefined;
  const { finding, cause } = first;
  const alike = candidates.filter(
    (one) => one.finding.code === finding.code && one.cause.code === cause.code,
  );
  const hosts = hostsOf(status);
  if (needsTakeover(finding))
    return `no signer is active, so updates have stopped: run thsm knot takeover on ${nameHosts(locate(first, hosts))}`;
  const places = alike.flatMap((one) => locate(one, hosts));
  const { command } = faultOf(cause);
  const { isSilence } = faultOf(finding);
  const start = developmentRemedy(
    status.developmentDir,
    alike.map((one) => one.cause),
  );
  if (!start && isSilence && places.length > 0 && places.every(({ host }) => host?.isDown)) {
    const residents = places.flatMap(({ host }) => host?.residents.map(residentText) ?? []);
    return `a machine is down or unreachable (${list(residents)}): start ${nameHosts(places)}, or restore the network there`;
  }
  const subjects = alike.flatMap(
    ({ cause: one }) => one.zones ?? one.streams ?? memberOf(one) ?? [],
  );
  const fault = describeFault(cause) + (subjects.length === 0 ? "" : ` (${list(subjects)})`);
  if (start) return `${fault}: run ${start}`;
  if (places.length === 0) return `${fault}: ${describeRemedy(cause, status.seenBy)}`;
  // A host that has reported a silent service itself still lives.
  const isReported = doctorCodes.some((one) => one === cause.cause);
  const living = places.filter((one) => (isSilence ? isReported : !mayBeDown(one, status)));
  if (living.length === 0) return `${fault}: ${startOrRun(places, command)}`;
  return `${fault}: run ${command ?? "thsm doctor"} on ${nameHosts(living)}`;
}

/**
 * A development cluster has no hosts or units, and `thsm dev` starts its processes. Undefined for another cluster, and unless
 * every warning is of a process that does not answer.
 */
export function developmentRemedy(
  dir: string | undefined,
  findings: readonly Pick<StatusFinding, "code" | "node">[],
): string | undefined {
  if (dir === undefined || !findings.every(({ code }) => stopped.includes(code))) return undefined;
  const [first, another] = findings;
  const node = first?.code === "node-away" && another === undefined ? first.node : undefined;
  const command = node === undefined ? "up --detach" : `start-node ${shellQuote(node)}`;
  return `thsm dev ${command} --dir ${shellQuote(dir)}`;
}

/** For hosts that give no sign of life. */
export function startOrRun(places: readonly Place[], command?: string): string {
  const count = new Set(places.map(({ name, host }) => host?.name ?? name)).size;
  return `start ${nameHosts(places)} if ${count > 1 ? "they are" : "it is"} down, ${command ? `and run ${command}` : "or else run thsm doctor"} there`;
}

/** The first line of `thsm status`. A step that cannot wait follows the verdict directly. */
export function firstLine({
  signing,
  summary,
  next,
}: Pick<Standing, "signing" | "summary" | "next">): string {
  if (next === undefined) return summary;
  const [verdict, ...reserves] = summary.split("; ");
  const step = `NEXT: ${next}`;
  return (signing === "works" ? [summary, step] : [verdict, step, ...reserves]).join("; ");
}

/** Urgent faults come first, and then machines that are away. The table of faults lists causes before their symptoms. */
function rankFindings(status: ClusterStatus): Candidate[] {
  const canSign = (name: string | undefined): boolean =>
    status.findings.every((one) => one.machine !== name || faultOf(one).onHost !== "stops");
  const candidates: Candidate[] = [];
  for (const { host, problems } of problemsOf(status.findings, status)) {
    for (const { findings } of problems) {
      for (const finding of findings) {
        const tier = finding.isUrgent ? 0 : faultOf(finding).isSilence ? 1 : 2;
        // The takeover is quicker than the repair of the signer that has died.
        const row =
          needsTakeover(finding) && canSign(finding.machine)
            ? warningCodes.indexOf("daemon-away") - 0.5
            : warningCodes.indexOf(finding.code);
        // The warnings of a dead host do not explain each other.
        const [first = finding] = findings;
        const cause = host?.isDown && faultOf(first).isSilence ? finding : first;
        candidates.push({ finding, cause, host, rank: tier * warningCodes.length + row });
      }
    }
  }
  return candidates.toSorted((a, b) => a.rank - b.rank);
}

/** A machine chooses the causes of the findings that it reports, but cannot report this code. */
function needsTakeover({ code, cause }: StatusFinding): boolean {
  return code === "zone-expiring" && cause === "no-active";
}

function locate({ cause, host }: Candidate, hosts: readonly Host[]): Place[] {
  const member = memberOf(cause);
  if (member !== undefined) return [{ name: member, host }];
  return (cause.runOn ?? []).map((name) => ({
    name,
    host: hosts.find(({ residents }) => residents.some((one) => one.name === name)),
  }));
}

function mayBeDown({ host }: Place, { seenBy }: ClusterStatus): boolean {
  const residents = host?.residents ?? [];
  if (residents.some(({ name, isUp }) => isUp === true || name === seenBy)) return false;
  return residents.some(
    ({ isUp, state }) => isUp === false || !["reporting", "unknown"].includes(state),
  );
}

function describeFault(finding: StatusFinding): string {
  const found = doctorCodes.find((one) => one === finding.cause);
  const isGeneral =
    finding.code === "machine-fault" || (finding.code === "knot-fault" && found !== "KNOT_ZONE");
  const { meaning } = found && isGeneral ? faults[found] : faultOf(finding);
  const [sentence = ""] = meaning.replaceAll("`", "").split(/\.(?: |$)/);
  return (
    sentence.replace(/^(?!Knot)[A-Z](?![A-Z])/, (letter) => letter.toLowerCase()) || finding.code
  );
}

function describeRemedy(finding: StatusFinding, viewer: string): string {
  const { remedy: name = "status" } = faultOf(finding);
  if (name === "status") return "follow its warning in thsm status";
  const fields = { KEY: finding.keys?.[0], STREAM: finding.streams?.[0] };
  const [command, note = `on the host of ${viewer}`] = remedy(name, fields).split("    # ");
  return `run ${command} (${note})`;
}

function nameHosts(places: readonly Place[]): string {
  const hosts = places.flatMap(({ host }) => host?.name ?? []);
  const members = places.flatMap(({ name, host }) => (host?.name ? [] : name));
  const others =
    members.length > 0 && `the host${new Set(members).size > 1 ? "s" : ""} of ${list(members)}`;
  return [list(hosts), others].filter(Boolean).join(", ");
}

function list(names: readonly string[]): string {
  return listText([...new Set(names)], mostNamed);
}
