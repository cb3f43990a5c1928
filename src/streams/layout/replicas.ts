/** @module Judges a stream's replica by what its leader reports. */
import type { PeerInfo } from "@nats-io/jetstream";

/** A replica answers its leader every second. */
const maxSilenceNanos = 3e9;
const maxLag = 100;

/**
 * Whether the replica lacks at most the entries that are in transit. NATS's own field `current` cannot tell: under load,
 * nats-server 2.15 clears it for whichever follower was not part of the last quorum.
 */
export function keepsUp(replica: Pick<PeerInfo, "offline" | "active" | "lag">): boolean {
  // NATS omits a lag of 0.
  return !replica.offline && isHeard(replica) && (replica.lag ?? 0) <= maxLag;
}

export function isHeard({ active }: Pick<PeerInfo, "active">): boolean {
  // NATS reports 0 for a follower that has never answered.
  return active > 0 && active < maxSilenceNanos;
}
