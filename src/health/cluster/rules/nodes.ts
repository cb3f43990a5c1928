/** @module The rules on nodes, their clocks, and the roster. */
import { clockAlarmMs, commonOffsetMs, compareClocks } from "../../../client/clocks.js";
import { isBehind } from "../../../client/keys/margins.js";
import { hasExpired, isRejected } from "../../../keys/roster-tracker.js";
import { streamNames } from "../../../streams/wire/subjects.js";
import { unchecked, type StatusFinding, type WarningCode } from "../../findings.js";
import { exclusionOf, findingsOfMembers } from "../members.js";
import { requestMsOf } from "../reserves.js";
import type { View } from "../view.js";
import { note, type Findings, type Rule } from "./rule.js";

export const nodeRules: readonly Rule[] = [
  checkHeartbeats,
  checkMembers,
  checkClocks,
  checkUnread,
  (view) => describeProposals(view).map(note),
];

function* checkHeartbeats({ nodes, blames = [] }: View): Findings {
  for (const one of nodes) {
    const warn = (code: WarningCode, words: string): StatusFinding => ({
      code,
      node: one.node,
      text: `node ${one.node} ${words}`,
    });
    if (!one.alive) yield warn("node-away", "is down or unreachable: no heartbeat was received");
    if (one.isTwice)
      yield warn(
        "node-twice",
        "is running twice: stop the duplicate before clients report the node as a culprit",
      );
    if (one.halted !== undefined) yield warn("node-halted", `refuses to sign: ${one.halted}`);
    if (one.lacks === "room")
      yield warn(
        "node-disk-full",
        "cannot sign until there is free space on its disk (docs/repair/troubleshooting.md, “A full disk”)",
      );
    if (isBehind(one))
      yield warn(
        "node-behind",
        `is behind: it must read ${one.lag} older requests before it answers new ones`,
      );
    // A replacement, a reverted disk or an emptied data directory gives a node a plain secret.
    if (one.isSealed === false && nodes.some(({ isSealed }) => isSealed))
      yield warn(
        "sealing-mixed",
        "is not sealed, although other nodes are: run thsm node seal there, and then refresh the keys (docs/operate/sealing.md)",
      );
  }
  for (const { node, verdict, code } of blames)
    yield { code: "node-blamed", node, text: `node ${node} is a ${verdict} (${code})` };
  const versions = new Set(nodes.flatMap(({ software }) => software ?? []));
  if (versions.size > 1)
    yield note(`the nodes run different versions: ${[...versions].toSorted().join(", ")}`);
}

function* checkMembers(view: View): Findings {
  const client = view.role === "client" ? view.name : undefined;
  const members = { cluster: view.cluster, reports: view.nodeReports, client };
  const exclusion = exclusionOf(view.records, members);
  if (exclusion) yield exclusion;
  yield* findingsOfMembers(view.nodes, members, requestMsOf(view));
}

export function* checkClocks({ nodes, streams, clockLimitMs = clockAlarmMs }: View): Findings {
  const code = "clock-off";
  const isOff = ({ clockMs = 0 }: { readonly clockMs?: number }): boolean =>
    Math.abs(clockMs) > clockLimitMs;
  const commonMs = commonOffsetMs(nodes, clockLimitMs);
  if (commonMs === undefined)
    for (const { node, clockMs = 0 } of nodes.filter(isOff))
      yield { code, node, text: compareClocks(node, clockMs) };
  const offMs = commonMs ?? streams.find(isOff)?.clockMs;
  if (offMs === undefined) return;
  const other =
    commonMs === undefined
      ? "that of a NATS server: correct the wrong one"
      : "those of the nodes, which agree with each other: correct it";
  const text = `this host's clock is ${Math.round(Math.abs(offMs) / 1000)} s ${offMs > 0 ? "behind" : "ahead of"} ${other} with timedatectl set-ntp true`;
  yield { code, text };
}

/** A stream that does not answer has its own warning. */
function* checkUnread({ streams, tracker, blames }: View): Findings {
  const led = streams.flatMap(({ stream, state }) => (state === "led" ? stream : []));
  if (!tracker && led.includes(streamNames.keys)) yield unchecked("the keys");
  if (!blames && led.includes(streamNames.audit)) yield unchecked("whether a node has misbehaved");
}

export function describeProposals({ tracker, nowMs }: View): string[] {
  const inForce = tracker?.rosters.inForce;
  if (!tracker || !inForce) return [];
  return [...tracker.rosters.proposals.values()]
    .filter((one) => !isRejected(inForce, one) && !hasExpired(one, nowMs))
    .map(({ operator, proposal, approvals }) => {
      const needed = inForce.neededFor(inForce.preview(proposal));
      return `operator ${operator} proposes roster ${inForce.version + 1}, which has ${approvals.size} of ${needed} approvals: thsm node approve shows it on each node`;
    });
}
