/** @module Groups the warnings by host, and puts those that follow from one cause below it. Pure. */
import { faultOf } from "../faults.js";
import type { StatusFinding } from "../findings.js";
import type { ClusterStatus } from "./types.js";
import { roundedSpan } from "../../util/durations.js";
import { groupKeys } from "../../util/key-groups.js";
import { hostsOf, residentText, type Host, type Resident } from "./hosts.js";

export interface Problem {
  readonly text: string;
  /** It stops signing, or may do so, or a zone is at stake. */
  readonly isUrgent: boolean;
  /** The warnings that follow from it. */
  readonly effects: readonly string[];
  /** Of all warnings that it stands for. */
  readonly codes: readonly string[];
  /** Those warnings, the cause first. */
  readonly findings: readonly (StatusFinding & { readonly isUrgent: boolean })[];
}

export interface ProblemGroup {
  /** Undefined for the problems of keys, streams and the cluster as a whole. */
  readonly host: Host | undefined;
  readonly isUrgent: boolean;
  readonly problems: readonly Problem[];
}

interface Placed extends StatusFinding {
  readonly resident: Resident | undefined;
  readonly explains: readonly string[];
  readonly isUrgent: boolean;
}

/** The most urgent first. `status` is absent while NATS is unreachable. */
export function problemsOf(
  findings: readonly StatusFinding[],
  status?: ClusterStatus,
): ProblemGroup[] {
  const hosts = status ? hostsOf(status) : [];
  const residents = hosts.flatMap((host) => host.residents);
  const placed = findings
    .filter((one) => !repeatsZone(one, status))
    .map((one): Placed => ({
      ...one,
      resident: residentFor(one, residents),
      explains: faultOf(one).explains ?? [],
      isUrgent: cannotWait(one, status),
    }));
  const groups = [...hosts, undefined].map((host): ProblemGroup => {
    const own = placed.filter(({ resident }) =>
      resident ? host?.residents.includes(resident) === true : host === undefined,
    );
    const problems = groupKeys(own, (one) => causeOf(rootOf(one, own), host))
      .map(([cause, same]) =>
        host && status && cause === "down" ? deathOf(host, same, status.time) : problemOf(same),
      )
      .toSorted((a, b) => Number(b.isUrgent) - Number(a.isUrgent));
    return { host, isUrgent: problems.some((one) => one.isUrgent), problems };
  });
  return groups.filter(({ problems }) => problems.length > 0).toSorted((a, b) => rank(b) - rank(a));
}

/** "n2.example.net", or "node n2" if its host is unknown. */
export function placeOf({ host }: ProblemGroup): string {
  return host ? (host.name ?? host.residents.map(residentText).join(", ")) : "cluster";
}

function rank({ isUrgent, host }: ProblemGroup): number {
  return 2 * Number(isUrgent) + Number(host?.residents.some(({ isUp }) => isUp === false) === true);
}

function cannotWait(finding: StatusFinding, status: ClusterStatus | undefined): boolean {
  const { urgency } = faultOf(finding);
  if (urgency === "nodes" || urgency === "servers")
    return (status?.standing[urgency].spare ?? -1) < 0;
  return urgency !== "ticket";
}

/** The warning among those of one host that explains this one, or else the warning itself. */
function rootOf(finding: Placed, all: readonly Placed[]): Placed {
  const others = all.filter(({ code }) => code !== finding.code);
  const cause = others.find(({ explains }) => explains.includes(finding.code));
  return cause ? rootOf(cause, others) : finding;
}

function residentFor(finding: StatusFinding, all: readonly Resident[]): Resident | undefined {
  const { server } = finding;
  const name = finding.machine ?? finding.node ?? server;
  const named = all.find((one) => one.name === name);
  if (named || server === undefined || finding.code !== "server-away") return named;
  // An unreachable server is known by its address.
  const down = all.filter(({ role, isUp }) => role === "server" && isUp === false);
  const [label] = server.split(/[.:]/);
  const likely = down.length === 1 ? down : down.filter((one) => one.host?.split(".")[0] === label);
  return likely.length === 1 ? likely[0] : undefined;
}

/** The same text for the warnings of a host that have the same cause. */
function causeOf(finding: Placed, host: Host | undefined): string {
  const { code, cause, text, resident } = finding;
  if (host?.isDown === true && faultOf(finding).isSilence === true) return "down";
  // One timer makes the reports of all residents.
  if (code === "report-missing" || cause === "no-report") return "report";
  if (code === "stream-leaderless" || code === "restart-needed") return code;
  if (resident?.isUp === false && /^(node|server)-away$/.test(code)) return resident.name;
  return text;
}

/**
 * A name server reports a zone's urgent fault both as its state and as a finding. Other findings have the same codes, and
 * must stay, such as that of a lost key database.
 */
function repeatsZone(
  { cause, machine, text }: StatusFinding,
  { zones = [] }: Partial<ClusterStatus> = {},
): boolean {
  if (cause !== "KNOT_ZONE" && cause !== "ZONE") return false;
  return zones.some(
    (one) => one.machine === machine && one.text !== undefined && text.includes(one.text),
  );
}

function problemOf(same: readonly Placed[]): Problem {
  // A host's own report knows why a program is down.
  const weight = (one: Placed): number =>
    2 * Number(rootOf(one, same) === one) + Number(one.machine !== undefined);
  const findings = same.toSorted((a, b) => weight(b) - weight(a));
  const [text = "", ...effects] = new Set(findings.map((one) => one.text));
  return {
    findings,
    text,
    effects,
    isUrgent: same.some((one) => one.isUrgent),
    codes: [...new Set(same.map(({ code }) => code))],
  };
}

function deathOf({ name, residents, time }: Host, same: readonly Placed[], now: string): Problem {
  const all = new Intl.ListFormat("en").format(residents.map(residentText));
  const age = roundedSpan((Date.parse(now) - Date.parse(time ?? now)) / 1000);
  const fate =
    name === undefined
      ? `the host of ${all} is down or unreachable`
      : `${name} is down or unreachable, with ${all}`;
  return {
    ...problemOf(same),
    text: `${fate}. Its last report was ${age} ago`,
    // Their advice is for a host that still runs.
    effects: same.flatMap(({ code, text }) => (code === "report-missing" ? [] : text)),
  };
}
