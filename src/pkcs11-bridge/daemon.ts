/** @module Starts and stops the daemon. It listens early, and retries the cluster connection indefinitely. */
import { once } from "node:events";
import type { HsmClient } from "../client/index.js";
import { describeError, HsmError } from "../base/errors.js";
import { serveMetrics, type MetricsEndpoint } from "../base/metrics/endpoint.js";
import type { Metric } from "../base/metrics/open-metrics.js";
import { pause, waitAtMost } from "../base/util/waiting.js";
import { daemonMetrics } from "./metrics.js";
import { RefreshTimer } from "./refresh-timer.js";
import { Pkcs11Server, type ServerOptions } from "./server.js";

/** How long to delay listening for the cluster. A module that must retry loses more time than by waiting. */
const listenDelayMs = 1000;
const firstDelayMs = 200;
const maxDelayMs = 5000;
const drainMs = 10_000;

interface DaemonOptions extends Omit<ServerOptions, "client" | "drainMs"> {
  /** Stops the daemon. */
  readonly signal: AbortSignal;
  readonly connect: (signal: AbortSignal) => Promise<HsmClient>;
  /** The age in days at which shares are refreshed. See `RefreshTimerOptions.days`. */
  readonly refreshDays?: number;
  /** The address of the metrics endpoint, if any. */
  readonly metrics?: string;
}

/**
 * Runs until `signal` fires. While the cluster is unreachable, modules are asked to retry.
 * @throws HsmError for a permanent failure, such as `ERR_INVALID_CONFIG`
 */
export async function runDaemon(options: DaemonOptions): Promise<void> {
  const { log, signal } = options;
  let client: HsmClient | undefined;
  const server = new Pkcs11Server({ ...options, drainMs, client: () => client });
  let endpoint: MetricsEndpoint | undefined;
  const refreshes = new RefreshTimer({ days: options.refreshDays, client: () => client, log });
  const connecting = connectWithRetry(options).then((connected) => (client = connected));
  try {
    await waitAtMost(listenDelayMs, connecting);
    await server.listen();
    if (options.metrics !== undefined) {
      const collect = async (): Promise<Metric[]> =>
        daemonMetrics(server.figures(), await client?.figures());
      // Signing does not depend on metrics.
      endpoint = await serveMetrics(options.metrics, collect, log).catch((error: unknown) => {
        log.error(
          { event: "no-metrics", error: describeError(error) },
          "cannot serve metrics; continuing without them",
        );
        return undefined;
      });
    }
    await connecting;
    if (client !== undefined) {
      log.info({ event: "connected", tokens: client.tokens }, "connected");
      void server.keepObjectsSaved(client, signal);
    }
    if (!signal.aborted) await once(signal, "abort");
  } finally {
    log.info({ event: "stopping" }, "stopping");
    refreshes.close();
    await endpoint?.close();
    await server.close();
    await client?.close();
  }
}

async function connectWithRetry(options: DaemonOptions): Promise<HsmClient | undefined> {
  const { log, signal } = options;
  for (let delayMs = firstDelayMs; !signal.aborted; delayMs = Math.min(2 * delayMs, maxDelayMs)) {
    try {
      return await options.connect(signal);
    } catch (error) {
      if (signal.aborted) break;
      const isTransient = error instanceof HsmError && transientCodes.has(error.code);
      if (!isTransient) throw error;
      log.warn(
        { event: "cluster-unreachable", reason: describeError(error), delayMs },
        "cluster unreachable",
      );
    }
    await pause(delayMs, signal);
  }
  return undefined;
}

const transientCodes: ReadonlySet<string> = new Set([
  "ERR_BROKER_UNREACHABLE",
  "ERR_BROKER",
  "ERR_DEADLINE",
]);
