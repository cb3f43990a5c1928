/** @module Chooses the one step that the person on call takes first. Pure. */
import { listText } from "../../util/key-groups.js";
import { doctorCodes, faultOf, faults, warningCodes } from "../faults.js";
import type { StatusFinding } from "../findings.js";
import { remedy } from "../remedies.js";
import type { Standing } from "./health.js";
import { residentText, type Host } from "./hosts.js";
import { problemsOf } from "./problems.js";
import type { ClusterStatus } from "./types.js";

interface Candidate {
  readonly finding: StatusFinding;
  /** The warning that explains it, or else the same one. */
  readonly cause: StatusFinding;
  readonly host: Host | undefined;
  readonly rank: number;
}

const mostNamed = 4;

/** The fault, its machines, and what to do on which host. It has no times, so it changes only with the fault. */
export function nextStep(status: ClusterStatus): string | undefined {
  const candidates = rankFindings(status);
  const [first] = candidates;
  if (first === undefined) return undefined;
  const { finding, cause, host } = first;
  if (needsTakeover(finding))
    return `no signer is active, so updates have stopped: run thsm knot takeover on ${nameHosts([first])}`;
  const alike = candidates.filter(
    (one) => one.finding.code === finding.code && one.cause.code === cause.code,
  );
  if (host?.isDown === true) {
    const dead = alike.filter((one) => one.host?.isDown === true);
    const residents = dead.flatMap((one) => one.host?.residents.map(residentText) ?? []);
    return `a machine is down or unreachable (${list(residents)}): start ${nameHosts(dead)}, or restore the network there`;
  }
  const subjects = alike.flatMap(
    (one) => one.cause.zones ?? one.cause.streams ?? nameMember(one.cause),
  );
  const fault = describeFault(cause) + (subjects.length === 0 ? "" : ` (${list(subjects)})`);
  const places = nameHosts(alike);
  if (places === "") return `${fault}: ${describeRemedy(cause, status.seenBy)}`;
  // A host's own report shows that it lives.
  const mayBeDown =
    faultOf(cause).isSilence === true && !doctorCodes.some((one) => one === cause.cause);
  return `${fault}: ${mayBeDown ? startOrExamine(places) : `run thsm doctor on ${places}`}`;
}

export function startOrExamine(places: string): string {
  return `start ${places} if ${places.includes(",") ? "they are" : "it is"} down, or else run thsm doctor there`;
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
      const [cause] = findings;
      for (const finding of findings) {
        const tier = finding.isUrgent ? 0 : faultOf(finding).isSilence === true ? 1 : 2;
        // The takeover is quicker than the repair of the signer that has died.
        const row =
          needsTakeover(finding) && canSign(finding.machine)
            ? warningCodes.indexOf("daemon-away") - 0.5
            : warningCodes.indexOf(finding.code);
        const rank = tier * warningCodes.length + row;
        candidates.push({ finding, cause: cause ?? finding, host, rank });
      }
    }
  }
  return candidates.toSorted((a, b) => a.rank - b.rank);
}

/** A machine chooses the causes of the findings that it reports, but cannot report this code. */
function needsTakeover({ code, cause }: StatusFinding): boolean {
  return code === "zone-expiring" && cause === "no-active";
}

function describeFault(finding: StatusFinding): string {
  const found = doctorCodes.find((one) => one === finding.cause);
  const { meaning } = found && finding.code === "machine-fault" ? faults[found] : faultOf(finding);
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

function nameMember({ machine, node, server }: StatusFinding): string[] {
  const name = machine ?? node ?? server;
  return name === undefined ? [] : [name];
}

/** Only a report tells the name of a host. */
function nameHosts(candidates: readonly Candidate[]): string {
  const hosts = candidates.flatMap(({ host }) => host?.name ?? []);
  const members = candidates.flatMap(({ host, cause }) => (host?.name ? [] : nameMember(cause)));
  const others =
    members.length === 0
      ? ""
      : `the host${new Set(members).size > 1 ? "s" : ""} of ${list(members)}`;
  return [list(hosts), others].filter(Boolean).join(", ");
}

function list(names: readonly string[]): string {
  return listText([...new Set(names)], mostNamed);
}
