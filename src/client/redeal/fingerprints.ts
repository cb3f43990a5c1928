/** @module The fingerprints that a requester reads to the node administrators. Each covers what one node still has to approve. */
import { approvalFingerprint } from "../../identity/console.js";
import type { ApprovalFingerprint } from "../api.js";

export interface OpenRequest {
  readonly hash: string;
  /** The holders that have not approved it. */
  readonly awaited: readonly string[];
}

/** Nodes with the same requests share a fingerprint. */
export function fingerprintsOf(requests: readonly OpenRequest[]): ApprovalFingerprint[] {
  const nodesOf = new Map<string, string[]>();
  for (const node of new Set(requests.flatMap(({ awaited }) => awaited))) {
    const own = requests.filter(({ awaited }) => awaited.includes(node));
    const fingerprint = approvalFingerprint(own.map(({ hash }) => hash));
    nodesOf.set(fingerprint, [...(nodesOf.get(fingerprint) ?? []), node]);
  }
  return [...nodesOf].map(([fingerprint, nodes]) => ({ nodes, fingerprint }));
}
