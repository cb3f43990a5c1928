/**
 * @module The fingerprints that people read to each other before they approve. That of a set of requests identifies exactly
 * those by their hashes, which cover all terms and the one-time keys that receive the secrets.
 */
import { fromBase64url } from "../base/util/encoding.js";
import { dayMs } from "../base/util/durations.js";
import { computeFingerprint } from "./fingerprint.js";

/** For how long a request may wait for approvals, and an unsigned approval for its effect. */
export const requestLifetimeMs: number = 30 * dayMs;

/** The code that a node's administrator types. It covers the requests that the node has yet to approve, in any order. */
export function approvalFingerprint(hashes: readonly string[]): string {
  return computeFingerprint(["thsm/v1 approval", ...hashes.toSorted()].join("\0"));
}

/** The code that the custodians compare. It covers the requests in the order of their file. */
export function requestFingerprint(hashes: readonly string[]): string {
  return computeFingerprint(hashes.join());
}

/** `awaited` are the holders that have not approved a request. Nodes with the same requests share a fingerprint. */
export function groupByFingerprint(
  requests: readonly { readonly hash: string; readonly awaited: readonly string[] }[],
): { nodes: string[]; fingerprint: string }[] {
  const nodesOf = Map.groupBy(new Set(requests.flatMap(({ awaited }) => awaited)), (node) =>
    approvalFingerprint(
      requests.flatMap(({ hash, awaited }) => (awaited.includes(node) ? hash : [])),
    ),
  );
  return [...nodesOf].map(([fingerprint, nodes]) => ({ nodes, fingerprint }));
}

/** Normalises a typed fingerprint for comparison. */
export function normalizeFingerprint(text: string): string {
  return text.replace(/\s/g, "").toLowerCase();
}

/** The fingerprint of an identity key, which is given in base64url. It begins with the key's id. */
export function identityFingerprint(identity: string): string {
  return computeFingerprint(fromBase64url(identity, "identity"));
}
