/** @module The part of the status that a provisioner or a node of any cluster may see. */
import type { StatusFinding } from "../findings.js";
import { checkClocks } from "./rules/nodes.js";
import { applyRules } from "./rules/rule.js";
import { streamRules } from "./rules/streams.js";
import { describeStreams } from "./stream-status.js";
import { lookAtStreams, type Asker } from "./streams.js";
import type { StreamStatus } from "./types.js";
import { View } from "./view.js";

export async function streamFindings(
  asker: Asker,
  clockLimitMs: number,
): Promise<{ findings: StatusFinding[]; streams: StreamStatus[] }> {
  const { cluster, name, role } = asker;
  const nodes = role === "node" ? [name] : cluster.parties.map((one) => one.name);
  const seen = await lookAtStreams(asker, true, nodes);
  const view = new View(cluster, { name, role, clockLimitMs, ...seen });
  const { findings } = applyRules([...streamRules, checkClocks], view);
  return { findings, streams: describeStreams(view) };
}
