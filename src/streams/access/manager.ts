/** @module Opens JetStream's management API. */
import { jetstreamManager, type JetStreamManager } from "@nats-io/jetstream";
import type { NatsConnection } from "nats";

/** It sends nothing yet. Each later request gets `timeoutMs`. */
export function openManager(
  connection: NatsConnection,
  timeoutMs: number = 5000,
): Promise<JetStreamManager> {
  return jetstreamManager(connection, { checkAPI: false, timeout: timeoutMs });
}
