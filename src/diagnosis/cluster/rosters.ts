/** @module What `thsm status` reports on the roster: nodes that have another one, pending changes, and keys that must move. Pure. */
import type { Cluster } from "../../identity/cluster.js";
import { mayLogIn } from "../../identity/membership.js";
import { holderNames } from "../../keys/dealing.js";
import type { KeyRecord } from "../../keys/key-record.js";
import { successionOf, whyNotAutomatic } from "../../keys/replacement.js";
import { type RosterTracker, hasExpired, isRejected } from "../../keys/roster-tracker.js";
import type { NodeHealthReport } from "../../streams/wire/beats.js";
import { clusterDigest } from "../../streams/wire/cluster-digest.js";
import type { StatusFinding } from "../findings.js";

const join = "thsm join with the current bundle";

/** Empty unless this host and the node differ in their roster or `[keys]`. */
export function rosterFindings(
  cluster: Cluster,
  node: string,
  report: NodeHealthReport,
): StatusFinding[] {
  const text = difference(cluster, report);
  if (text !== undefined) return [{ code: "roster-differs", node, text: `node ${node} ${text}` }];
  if (report.cluster === clusterDigest(cluster)) return [];
  const advice = "run thsm join --settings on the host that is outdated";
  return [
    {
      code: "cluster-file-differs",
      node,
      text: `node ${node} has another section [keys] than this host, so key generation may fail: ${advice}`,
    },
  ];
}

function difference({ roster, rosters }: Cluster, report: NodeHealthReport): string | undefined {
  const { rosterVersion: version, rosterHash: hash } = report;
  if (roster === undefined || version === undefined) return `has no roster: run ${join} there`;
  if (hash === roster.hash) return undefined;
  if (rosters.some((one) => one.hash === hash)) {
    return `is still at roster ${version}, not ${roster.version}: if this lasts, run ${join} there`;
  }
  return version > roster.version
    ? `reports roster ${version}, but this host has roster ${roster.version}: if this lasts, run ${join} here`
    : `has a roster ${version} that contradicts this host's: see docs/repair/incidents.md, “Two rosters”`;
}

export function notesOnProposals({ inForce, proposals }: RosterTracker): string[] {
  if (inForce === undefined) return [];
  const open = [...proposals.values()].filter(
    (one) => !isRejected(inForce, one) && !hasExpired(one, Date.now()),
  );
  return open.map(({ operator, proposal, approvals }) => {
    const needed = inForce.neededFor(inForce.preview(proposal));
    return `operator ${operator} proposes roster ${inForce.version + 1}, which has ${approvals.size} of ${needed} approvals: thsm node approve shows it on each node`;
  });
}

/** What follows the key's name in a warning. Undefined unless the roster has replaced one of its holders. */
export function replacementText(cluster: Cluster, record: KeyRecord): string | undefined {
  const replaced = holderNames(record.dealing)
    .flatMap((name) => cluster.find("node", name) ?? [])
    .filter(({ replacedBy }) => replacedBy !== undefined);
  if (replaced.length === 0) return undefined;
  const moves = replaced.map(
    ({ name, replacedBy, loginUntil }) =>
      `from ${name} to ${replacedBy}${loginUntil === undefined ? "" : ` before ${loginUntil}`}`,
  );
  const nodes = successionOf(cluster, record)?.nodes;
  const reason =
    nodes === undefined ? "its other nodes have changed too" : whyNotAutomatic(cluster, record);
  const command = `thsm key redeal KEY${nodes === undefined ? "" : ` --nodes ${nodes.join()}`}`;
  const lost = replaced.filter((one) => !mayLogIn(one, Date.now()));
  const approvals = Math.min(
    record.dealing.threshold,
    holderNames(record.dealing).length - lost.length,
  );
  const advice =
    reason === undefined
      ? `A daemon does this once all new holders are up, ${approvals} holders have run thsm node approve, and every daemon of the token is unlocked (stayUnlocked in pkcs11d.toml). Otherwise run ${command} on a name server`
      : `No daemon does this, because ${reason}. Run ${command}`;
  return `: a share must still move ${moves.join(", and ")}. ${advice}`;
}
