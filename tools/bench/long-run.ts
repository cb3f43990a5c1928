/** @module Stream capacity and progress for benchmarks in which another program signs for a long time. */
import type { openLive } from "../../src/audit/index.js";
import { listenForHeartbeats } from "../../src/streams/channels/heartbeats.js";
import { developmentLimits, type StreamLimits } from "../../src/streams/layout/settings.js";

/** Bytes that a signature alone in its request leaves in a stream, at most: docs/operate/storage.md. */
export const perSignature: Omit<StreamLimits, "keys" | "deals"> = {
  requests: 1200,
  shares: 5000,
  audit: 1500,
};

export function limitsFor(signatures: number): StreamLimits {
  const { requests, shares, audit, ...others } = developmentLimits;
  return {
    ...others,
    requests: Math.max(requests, signatures * perSignature.requests),
    shares: Math.max(shares, signatures * perSignature.shares),
    audit: Math.max(audit, signatures * perSignature.audit),
  };
}

/** About so many until now, by what the nodes' beats say of their shares. */
export function countSignatures(
  { cluster, connection }: Awaited<ReturnType<typeof openLive>>,
  threshold: number,
): () => number {
  const shares = new Map<string, number>();
  listenForHeartbeats(cluster, connection, ({ node, signed = 0 }) => shares.set(node, signed));
  return () => Math.round([...shares.values()].reduce((sum, one) => sum + one, 0) / threshold);
}
