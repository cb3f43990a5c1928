/**
 * @module Holds back the first roster with a newer field while release 0.4.0 runs. That release cannot read it, so it
 * would also miss all later ones, and keep trusting the members that they retire.
 */
import type { ClusterStatus } from "../../diagnosis/index.js";
import { HsmError } from "../../errors.js";
import type { Roster } from "../../identity/roster.js";

const olderRelease = /^0\.[1-4]\./;

export const releasesNotice =
  "releases up to 0.4.0 cannot follow this roster, or any later one. Every machine must be upgraded, and cannot return";

/** Whether the cluster has already left release 0.4.0 behind. */
export function excludesOlderReleases(rosters: readonly Roster[]): boolean {
  return rosters.some(
    ({ dealers, custodians, backupCopies }) =>
      (dealers ?? custodians) !== undefined || backupCopies,
  );
}

/**
 * Returns the machines that are not known to be upgraded. They do not block the change, because some never report.
 * @throws HsmError `ERR_CONFLICT` if a machine that is not `exempt` runs an older release now
 */
export function requireUpgraded(
  { nodes, agents = [], machines = [] }: Pick<ClusterStatus, "nodes" | "agents" | "machines">,
  exempt: readonly string[],
): string[] {
  const [older, unknown]: [string[], string[]] = [[], []];
  for (const { name, role, state, software: installed } of machines) {
    if (exempt.includes(name)) continue;
    const running =
      role === "server"
        ? agents.find(({ server }) => server === name)?.software
        : nodes.find(({ node }) => node === name)?.software;
    const software = running ?? installed;
    if (software !== undefined && !olderRelease.test(software)) continue;
    (running !== undefined || state === "reporting" ? older : unknown).push(name);
  }
  if (older.length === 0) return unknown;
  throw new HsmError(
    "ERR_CONFLICT",
    `releases up to 0.4.0 cannot follow such a roster: first upgrade and restart ${older.join(", ")}`,
  );
}
