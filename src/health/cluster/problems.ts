/** @module Groups the warnings by host, and puts those that follow from one cause below it. Pure. */
import { groupKeys } from "../../base/util/key-groups.js";
import { roundedSpan } from "../../base/util/durations.js";
import { faultOf } from "../faults.js";
import type { StatusFinding } from "../findings.js";
import { hostsOf, residentText, type Host } from "./hosts.js";
import type { ClusterStatus } from "./types.js";

interface Rated extends StatusFinding {
  /** It stops signing, or may do so, or a zone is at stake. */
  readonly isUrgent: boolean;
}

export interface Problem {
  readonly text: string;
  readonly isUrgent: boolean;
  /** The warnings that follow from it. */
  readonly effects: readonly string[];
  /** Of all warnings that it stands for. */
  readonly codes: readonly string[];
  /** Those warnings, the cause first. */
  readonly findings: readonly Rated[];
}

export interface ProblemGroup {
  /** Undefined for the problems of keys, streams and the cluster as a whole. */
  readonly host: Host | undefined;
  readonly isUrgent: boolean;
  readonly problems: readonly Problem[];
}

/** The most urgent first. `status` is absent while NATS is unreachable. */
export function problemsOf(
  findings: readonly StatusFinding[],
  status?: ClusterStatus,
): ProblemGroup[] {
  const hosts = status ? hostsOf(status) : [];
  const rated = findings
    .filter((one) => !repeatsZone(one))
    .map((one) => Object.assign({ isUrgent: cannotWait(one, status) }, one));
  // The cause of an outage may lie on any host.
  const outage = rated.find((one) => faultOf(one).explains?.includes("no-signing"));
  const byHost = Map.groupBy(rated, (one) =>
    findHost((one.code === "no-signing" && outage) || one, hosts),
  );
  const groups = [...hosts, undefined].flatMap((host) => {
    const own = byHost.get(host);
    if (own === undefined) return [];
    // One of each kind is enough, and keeps the search short if there are thousands of warnings.
    const kinds = groupKeys(own, ({ code, cause }) => `${code} ${cause}`);
    const suspects = kinds.map(([, [first]]) => first);
    const causes = Map.groupBy(own, (one) => identifyCause(findRoot(one, suspects), host));
    const problems = Array.from(causes, ([cause, same]) =>
      host && status && cause === "down" ? describeDeath(host, same, status.time) : merge(same),
    ).toSorted((a, b) => Number(b.isUrgent) - Number(a.isUrgent));
    return { host, isUrgent: problems.some((one) => one.isUrgent), problems };
  });
  return groups.toSorted((a, b) => rank(b) - rank(a));
}

/** "n2.example.net", or "node n2" if its host is unknown. */
export function placeOf({ host }: ProblemGroup): string {
  return host ? (host.name ?? host.residents.map(residentText).join(", ")) : "cluster";
}

export function memberOf({ machine, node, server }: StatusFinding): string | undefined {
  return machine ?? node ?? server;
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

/** A name server reports a zone's urgent fault both as its state and as a finding of its doctor. */
function repeatsZone({ cause, zones }: StatusFinding): boolean {
  return zones !== undefined && (cause === "KNOT_ZONE" || cause === "ZONE");
}

function findHost(finding: StatusFinding, hosts: readonly Host[]): Host | undefined {
  const named = hosts.find(({ residents }) =>
    residents.some(({ name }) => name === memberOf(finding)),
  );
  if (named || finding.code !== "server-away" || !finding.server) return named;
  // An unreachable server is known by its address.
  const down = hosts.filter(({ residents }) =>
    residents.some(({ role, isUp }) => role === "server" && isUp === false),
  );
  const [label] = finding.server.split(/[.:]/);
  const likely =
    down.length === 1 ? down : down.filter(({ name }) => name?.split(".")[0] === label);
  return likely.length === 1 ? likely[0] : undefined;
}

/** The warning among those of one host that explains this one, or else the warning itself. */
function findRoot(finding: Rated, suspects: readonly Rated[]): Rated {
  const others = suspects.filter(({ code }) => code !== finding.code);
  const cause = others.find((one) => faultOf(one).explains?.includes(finding.code));
  return cause ? findRoot(cause, others) : finding;
}

/** Equal for the warnings of a host that have the same cause. */
function identifyCause(finding: Rated, host: Host | undefined): Rated | string {
  const { code, cause } = finding;
  if (host?.isDown && faultOf(finding).isSilence) return "down";
  // One timer makes the reports of all residents.
  if (code === "report-missing" || cause === "no-report") return "report";
  if (code === "stream-leaderless" || code === "restart-needed") return code;
  const down = host?.residents.find(
    ({ role, name, isUp }) =>
      isUp === false &&
      code === `${role}-away` &&
      (role === "server" || name === memberOf(finding)),
  );
  return down ? `away ${down.name}` : finding;
}

function merge(same: readonly Rated[]): Problem {
  // A host's own report knows why a program is down.
  const weigh = (one: Rated): number =>
    2 * Number(findRoot(one, same) === one) + Number(one.machine !== undefined);
  const findings = same.toSorted((a, b) => weigh(b) - weigh(a));
  const [text = "", ...effects] = new Set(findings.map((one) => one.text));
  const codes = [...new Set(same.map(({ code }) => code))];
  return { findings, text, effects, codes, isUrgent: same.some((one) => one.isUrgent) };
}

function describeDeath(
  { name, residents, time }: Host,
  same: readonly Rated[],
  now: string,
): Problem {
  const all = new Intl.ListFormat("en").format(residents.map(residentText));
  const age = roundedSpan((Date.parse(now) - Date.parse(time ?? now)) / 1000);
  const fate = name
    ? `${name} is down or unreachable, with ${all}`
    : `the host of ${all} is down or unreachable`;
  return {
    ...merge(same),
    text: `${fate}. Its last report was ${age} ago`,
    // Their advice is for a host that still runs.
    effects: same.flatMap(({ code, text }) => (code === "report-missing" ? [] : text)),
  };
}
