/**
 * @module Connects a node to NATS, and copes with servers that start late, go down, or return with lost
 * messages.
 */
import { once } from "node:events";
import { setTimeout as delay } from "node:timers/promises";
import type { NatsConnection } from "nats";
import { describeError, hasCode, HsmError } from "../base/errors.js";
import type { Cluster } from "../identity/cluster.js";
import type { Logger } from "../base/log.js";
import { connectNats } from "../streams/connection/connection.js";
import { keepCertificate } from "../streams/connection/renewals.js";
import { pauseInBackground } from "../base/util/waiting.js";
import type { NodeConfig } from "./config.js";

const startRetryMs = 1000;

export interface BrokerOptions {
  readonly config: NodeConfig;
  readonly cluster: Cluster;
  readonly log: Logger;
  /** Cancels every wait. */
  readonly signal: AbortSignal;
}

/**
 * Connects, however long that takes.
 * @throws HsmError `ERR_ABORTED`, `ERR_INVALID_CONFIG`, and what reading the login throws
 */
export async function connectUnlessStopped({
  config,
  cluster,
  log,
  signal,
}: BrokerOptions): Promise<NatsConnection> {
  const tls = cluster.tlsOf({ tlsCert: config.tls?.certFile, tlsKey: config.tls?.keyFile });
  const connecting = connectNats({
    servers: cluster.servers,
    name: config.name,
    loginFile: config.loginFile,
    tls,
    log,
    signal,
  });
  const connection = await unlessStopped(signal, connecting);
  void keepCertificate({ cluster, connection, name: config.name, log }, tls);
  return connection;
}

/** Retries a start-up step while NATS is unreachable or has no leader. */
export async function retryWhileUnreachable(
  { log, signal }: Pick<BrokerOptions, "log" | "signal">,
  step: () => Promise<void>,
): Promise<void> {
  for (let lastReason = ""; ;) {
    try {
      await unlessStopped(signal, step());
      return;
    } catch (error) {
      if (!hasCode(error, "ERR_BROKER_UNREACHABLE")) throw error;
      const reason = describeError(error);
      if (reason !== lastReason)
        log.warn({ event: "waiting-for-the-streams", error: reason }, "waiting for the streams");
      lastReason = reason;
      await unlessStopped(signal, delay(startRetryMs));
    }
  }
}

/**
 * @throws HsmError `ERR_ABORTED` as soon as the signal fires. The work continues, and its result is ignored.
 */
async function unlessStopped<T>(signal: AbortSignal, work: Promise<T>): Promise<T> {
  const ending = new AbortController();
  const stop = async (): Promise<never> => {
    if (!signal.aborted) await once(signal, "abort", { signal: ending.signal });
    throw new HsmError("ERR_ABORTED", "stopped while starting");
  };
  try {
    return await Promise.race([work, stop()]);
  } finally {
    ending.abort();
  }
}

/** Calls `afterReconnect` after each reconnect, and `onFailure` on a journal error or a closed connection. */
export async function watchConnection(
  connection: NatsConnection,
  afterReconnect: () => Promise<void>,
  log: Logger,
  onFailure: (error: HsmError) => void,
): Promise<void> {
  /** Whether to compare again after this error. After a power cut, the streams may get their leaders much later. They may also have lost messages then. */
  const needsRepeat = (error: unknown): boolean => {
    if (hasCode(error, "ERR_JOURNAL")) {
      onFailure(error);
      return false;
    }
    log.warn(
      { event: "cannot-compare-the-streams-with-the-journal", error: describeError(error) },
      "cannot compare the streams with the journal",
    );
    return hasCode(error, "ERR_BROKER_UNREACHABLE");
  };
  for await (const status of connection.status()) {
    if (status.type !== "reconnect") continue;
    while (!connection.isClosed() && (await afterReconnect().then(() => false, needsRepeat)))
      await pauseInBackground(1000);
  }
  onFailure(new HsmError("ERR_BROKER_UNREACHABLE", "the connection to NATS was closed"));
}
