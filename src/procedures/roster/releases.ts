/**
 * @module Holds back a feature while an earlier release runs. A member that cannot read a roster would also miss all later
 * ones, and keep trusting the members that they retire.
 */
import { features, type Feature } from "../../deployment/features.js";
import type { ClusterStatus } from "../../diagnosis/index.js";
import { HsmError } from "../../errors.js";
import type { Roster } from "../../identity/roster.js";
import type { RosterChange } from "../../identity/roster-change.js";

type Versions = Pick<ClusterStatus, "nodes" | "agents" | "machines">;

/** A development build counts as the release that it leads to. */
function compareReleases(a: string, b: string): number {
  return a.replace(/[-+].*/, "").localeCompare(b.replace(/[-+].*/, ""), "en", { numeric: true });
}

/** The release that every machine needs for this change. Undefined if the `rosters` already need it. */
export function releaseNeededFor(
  change: Partial<RosterChange>,
  rosters: readonly Roster[],
): string | undefined {
  const newest = (has: (field: keyof RosterChange) => boolean): Feature | undefined =>
    features
      .filter(({ rosterFields }) => rosterFields?.some(has))
      .toSorted((a, b) => compareReleases(b.release, a.release))[0];
  const needed = newest((field) => change[field] !== undefined)?.release;
  // Roster 1 has no change.
  const reached = newest((field) =>
    rosters.some((one) => one.change?.[field] !== undefined || Boolean(Reflect.get(one, field))),
  );
  return needed && compareReleases(needed, reached?.release ?? "0") > 0 ? needed : undefined;
}

/** The machines that run an earlier release now, and those that may. The latter block nothing, because some never report. */
export function machinesBefore(
  release: string,
  { nodes, agents = [], machines = [] }: Versions,
  exempt: readonly string[],
): Record<"older" | "unknown", string[]> {
  const [older, unknown]: [string[], string[]] = [[], []];
  for (const { name, role, state, software: installed } of machines) {
    if (exempt.includes(name)) continue;
    const running =
      role === "server"
        ? agents.find(({ server }) => server === name)?.software
        : nodes.find(({ node }) => node === name)?.software;
    const software = running ?? installed;
    if (software !== undefined && compareReleases(software, release) >= 0) continue;
    (running !== undefined || state === "reporting" ? older : unknown).push(name);
  }
  return { older, unknown };
}

/**
 * Returns the warning for the operator. Earlier releases cannot read `what`.
 * @throws HsmError `ERR_CONFLICT` if a machine that is not `exempt` runs one now
 */
export function requireUpgraded(
  release: string,
  what: string,
  status: Versions | undefined,
  exempt: readonly string[],
): string {
  const { older, unknown } = machinesBefore(release, status ?? { nodes: [] }, exempt);
  const fact = `releases before ${release} cannot read ${what}`;
  if (older.length > 0)
    throw new HsmError("ERR_CONFLICT", `${fact}: first upgrade and restart ${older.join(", ")}`);
  const advice = unknown.length === 0 ? "" : `. Check thsm --version on ${unknown.join(", ")}`;
  return `${fact}. Every machine must be upgraded, and cannot return${advice}`;
}
