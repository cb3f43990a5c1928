/** @module The stored requests, for a test that plays a node. */
import type { NatsConnection } from "nats";
import type { Cluster } from "../../src/identity/cluster.js";
import { silentLogger } from "../../src/base/log.js";
import { consume, onPushedRequest } from "../../src/streams/access/consume.js";
import { nodeConsumer } from "../../src/streams/layout/settings.js";
import type { StoredMessage } from "../../src/streams/wire/envelope.js";

interface Receiver {
  readonly cluster: Pick<Cluster, "roster">;
  readonly connection: NatsConnection;
  readonly node: string;
  readonly signal: AbortSignal;
}

/** Unlike a real node, it does not read what it has missed. */
export function onRequestTo(
  { cluster, connection, node, signal }: Receiver,
  handle: (message: StoredMessage) => void,
): void {
  if (cluster.roster !== undefined) {
    onPushedRequest(connection, ({ read }) => {
      const entry = read();
      if ("message" in entry && !signal.aborted) handle(entry.message);
    });
    return;
  }
  void consume({
    connection,
    stream: "THSM_REQ",
    consumer: nodeConsumer(node),
    log: silentLogger,
    signal,
    ignore: (_, junk) => junk.ack(),
    handle: ({ message, ack }) => {
      ack();
      handle(message);
    },
  });
}
