/** @module The part of a client's bus that exists first, and on which its other parts are built. */
import type { NatsConnection } from "nats";
import type { Logger } from "../base/log.js";
import type { Cluster } from "../identity/cluster.js";
import type { StreamReader } from "../streams/access/read.js";

export interface BusBase {
  /** The name of the client. */
  readonly client: string;
  readonly cluster: Cluster;
  readonly connection: NatsConnection;
  readonly reader: StreamReader;
  readonly log: Logger;
}
