/** @module What the checks and the repair of a replica need from the agent's session. */
import type { NatsConnection } from "nats";
import type { Logger } from "../../base/log.js";
import type { AgentBeat } from "../../streams/channels/agent-beats.js";
import type { LocalFiles } from "../local-files.js";

export interface ReplicaOptions {
  readonly files: LocalFiles;
  readonly connection: NatsConnection;
  readonly peers: () => readonly AgentBeat[];
  /** Whether the server has confirmed a server.conf that isolates it. */
  readonly hasLoadedIsolation: () => boolean;
  readonly log: Logger;
}
