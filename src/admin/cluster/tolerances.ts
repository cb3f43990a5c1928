/** @module What a new cluster tolerates with each algorithm, whether its keys get backups, and which layouts are refused. */
import { automaticThreshold, keyAlgorithms, toleranceOf } from "../../client/index.js";
import type { ClusterPlan } from "../../deployment/cluster-plan.js";
import { HsmError } from "../../base/errors.js";
import { majorityOf } from "../../base/util/threshold.js";
import { alignColumns } from "../../base/util/columns.js";

type Terms = Pick<ClusterPlan, "threshold" | "keys">;

export function describeTolerances(terms: Terms, nodes: number): string[] {
  const wanted = terms.threshold ?? majorityOf(nodes);
  const rows = keyAlgorithms.map((algorithm) => {
    const one = toleranceOf(algorithm, wanted, nodes);
    if (one === undefined)
      return [algorithm, "impossible with this number of nodes and this threshold"];
    const counts = [nodes - one.threshold, one.disksLost, one.nodesCompromised];
    return [algorithm, `${one.threshold} of ${nodes}`].concat(counts.map(String));
  });
  const head = ["ALGORITHM", "SIGNERS", "NODES DOWN", "DISKS LOST", "NODES COMPROMISED"];
  return [
    "A key in this cluster tolerates at most (Knot and BIND use p256 by default):",
    ...alignColumns([head, ...rows]).map((line) => `  ${line}`),
    "With more nodes down, it cannot sign. With more disks lost, only a backup recovers it.",
    backupLine(terms),
  ];
}

/** @throws HsmError `ERR_INVALID_ARGUMENT`, with everything that the layout lacks */
export function requireSafeLayout(
  { keys, threshold }: Terms,
  nodes: number,
  archivers: readonly string[],
  allowsNoSpare: boolean = false,
): void {
  // P-256 is the applications' default, and needs at least as many nodes as any other algorithm.
  const signers = toleranceOf("p256", threshold ?? majorityOf(nodes), nodes)?.threshold ?? nodes;
  const lacks = [
    !keys?.custodians?.length &&
      "No key would have a backup: run thsm custodian create for each custodian, and add --custodians",
    archivers.length === 0 &&
      "Full streams would stop signing: add the line of an archiving auditor, from thsm enroll auditor",
    signers === nodes &&
      !allowsNoSpare &&
      `With ${nodes} nodes, no node of a P-256 key may fail: add nodes, lower --threshold, or accept that with --allow-no-spare`,
  ].filter((text) => text !== false);
  if (lacks.length > 0)
    throw new HsmError("ERR_INVALID_ARGUMENT", `nothing was created. ${lacks.join(". ")}`);
}

function backupLine({ keys }: Terms): string {
  const { custodians = [], custodianThreshold = 2 } = keys ?? {};
  if (custodians.length === 0)
    return "Keys get no backup, because the cluster has no custodians (docs/keys/backup.md).";
  const opening = automaticThreshold({ custodians, custodianThreshold });
  return `Every key gets a backup, which any ${opening} of ${custodians.map(({ name }) => name).join(", ")} can open.`;
}
