/** @module What nodes say and nobody stores, as it comes: heartbeats, and shares for a key that is dealt anew. */
import type { NatsConnection, Subscription } from "nats";
import type { Cluster } from "../identity/cluster.js";
import { Heartbeat, NodeSkills, type NodeShares } from "./beats.js";
import type { SealedShare } from "./deals.js";
import { assembleMessage, signatureOf, type SignedMessage } from "./envelope.js";
import { readHeartbeat, readReleasedShare, verifySender } from "./open.js";
import { allBeats } from "./subjects.js";

/**
 * Reports each signed heartbeat, each list of skills and each report on shares. The callbacks must not throw. The
 * caller unsubscribes.
 */
export function listenForBeats(
  cluster: Cluster,
  connection: Pick<NatsConnection, "subscribe">,
  heard: (beat: Heartbeat) => void,
  learnt?: (skills: NodeSkills) => void,
  reported?: (shares: NodeShares) => void,
): Subscription {
  return listen(cluster, connection, readHeartbeat, (body) => {
    if (body instanceof Heartbeat) heard(body);
    else if (body instanceof NodeSkills) learnt?.(body);
    else reported?.(body);
  });
}

/** The same, of shares that holders give to who deals their key anew. */
export function listenForShares(
  cluster: Cluster,
  connection: Pick<NatsConnection, "subscribe">,
  heard: (share: SealedShare) => void,
): Subscription {
  return listen(cluster, connection, readReleasedShare, heard);
}

function listen<T extends { readonly node: string }>(
  cluster: Cluster,
  connection: Pick<NatsConnection, "subscribe">,
  read: (message: SignedMessage) => T,
  heard: (body: T) => void,
): Subscription {
  return connection.subscribe(allBeats, {
    callback: (error, received) => {
      if (error !== null) return;
      try {
        const signature = signatureOf(received.headers);
        const message = assembleMessage("", received.subject, received.data, signature);
        const body = read(message);
        verifySender(cluster, message, body, "node");
        heard(body);
      } catch {
        // What is forged or malformed is neither, and each is no other.
      }
    },
  });
}
