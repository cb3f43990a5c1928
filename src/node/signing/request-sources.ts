/** @module Connects the request feed to its sources: the shared consumer, the node's own consumer, and the poll. */
import type { NatsConnection } from "nats";
import type { Cluster } from "../../identity/cluster.js";
import { consume, onPushedRequest, type Junk } from "../../streams/access/consume.js";
import type { Entry, StreamReader } from "../../streams/access/read.js";
import { nodeConsumer } from "../../streams/layout/settings.js";
import { streamNames } from "../../streams/wire/subjects.js";
import { RequestFeed, type FeedOptions } from "./request-feed.js";
import { RequestPoll } from "./request-poll.js";

const retryMs = 1000;
/** Requests must resume soon after the consumer's leader has changed, because polling is slow. */
const heartbeatMs = 500;

export interface SourceOptions extends FeedOptions {
  readonly node: string;
  readonly connection: NatsConnection;
  readonly reader: StreamReader;
  readonly cluster: Cluster;
}

export interface RequestSources {
  readonly feed: RequestFeed;
  readonly poll: RequestPoll;
}

/**
 * Receives requests until the signal fires. A node has a consumer of its own only in a cluster without agents, and until
 * all agents are upgraded. It acknowledges a request there once the hash is on disk, which tells a rotation what it may purge.
 */
export function receiveRequests(options: SourceOptions): RequestSources {
  const { node, connection, cluster, log, signal } = options;
  const feed = new RequestFeed(options);
  const poll = new RequestPoll({ ...options, feed });
  const pushes = onPushedRequest(connection, ({ seq, subject, time, pending, read }) => {
    if (signal.aborted) return;
    poll.delivered(seq, pending);
    if (feed.admits(seq, subject, time)) void feed.take(read(), time);
  });
  signal.addEventListener("abort", () => pushes.unsubscribe());
  let backlog = 0;
  const take = async (entry: Entry, { time, ack, retry }: Omit<Junk, "seq">): Promise<void> => {
    poll.delivered(entry.seq, backlog);
    const isKept = await feed.take(entry, time);
    if (connection.isClosed()) return;
    if (isKept) ack();
    else retry(retryMs);
  };
  void consume({
    connection,
    log,
    signal,
    stream: streamNames.requests,
    consumer: nodeConsumer(node),
    isOptional: cluster.roster !== undefined,
    heartbeatMs,
    pending: (count) => (backlog = count),
    handle: ({ message, ...rest }) =>
      void take({ seq: message.seq, message }, { ...rest, time: message.time }),
    ignore: (junk, rest) => void take({ seq: rest.seq, junk }, rest),
  });
  void poll.run();
  return { feed, poll };
}

export interface RequestProgress {
  /** The newest request that has reached the node. */
  readonly newest: number;
  /** Whether the node may read requests without a consumer, and whether it gets them only in that way. */
  readonly mayRead: boolean;
  readonly isPolling: boolean;
}

/** `sources` is undefined until the node serves. */
export function progressOf(sources: RequestSources | undefined, stored: number): RequestProgress {
  const { newest = stored, mayRead = true } = sources?.feed ?? {};
  return { newest, mayRead, isPolling: sources?.poll.isOnlySource === true };
}
