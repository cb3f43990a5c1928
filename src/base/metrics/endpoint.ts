/**
 * @module The optional HTTP endpoint for metrics. It has no authentication, because it is read-only and
 * exposes no secrets.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { describeError, HsmError } from "../errors.js";
import type { Logger } from "../log.js";
import { contentTypes, counter, gauge, metricsText, type Metric } from "./open-metrics.js";
import { Setting } from "../validation/setting.js";
import { IsOptional, Matches } from "../validation/validators.js";

/** A port, or an address with one. */
export const metricsAddress: RegExp = /^(?:(\d{1,3}(?:\.\d{1,3}){3}|\[[\da-f:.]+\]):)?(\d{1,5})$/i;
const loopback = "127.0.0.1";

/** The setting `metrics` of a configuration file. */
export function MetricsAddress(): PropertyDecorator {
  const message =
    'metrics must be a quoted port or a quoted local address and port, for example "9748", "10.0.0.5:9748"';
  const parts = [
    Setting("port, or address:port, on which to serve /metrics; the default address is 127.0.0.1"),
    IsOptional(),
    Matches(metricsAddress, { message }),
  ];
  return (prototype, name) => {
    for (const decorate of parts) decorate(prototype, name);
  };
}

const path = "/metrics";
/** Generous for a monitor that scrapes four times a minute. */
const maxConnections = 16;
const requestTimeoutMs = 5000;

export interface MetricsEndpoint {
  readonly url: string;
  close(): Promise<void>;
}

/**
 * Serves the result of `metrics`, which is called for each request.
 * @throws HsmError `ERR_INVALID_CONFIG` if the address is in use or is not local
 */
export async function serveMetrics(
  address: string,
  metrics: () => Promise<readonly Metric[]> | readonly Metric[],
  log: Logger,
): Promise<MetricsEndpoint> {
  const [, given = loopback, port = ""] = metricsAddress.exec(address) ?? [];
  const host = given.replaceAll(/[[\]]/g, "");
  const answer = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    const { method, url = "", headers } = request;
    response.setHeader("cache-control", "no-store");
    if (url.split("?")[0] !== path) {
      response.writeHead(404).end(`metrics are at ${path}\n`);
      return;
    }
    if (method !== "GET" && method !== "HEAD") {
      response.writeHead(405, { allow: "GET, HEAD" }).end();
      return;
    }
    const wantsOpenMetrics = headers.accept?.includes("application/openmetrics-text") === true;
    const format = wantsOpenMetrics ? "openmetrics" : "prometheus";
    const text = metricsText([...(await metrics()), ...processMetrics()], format);
    response.writeHead(200, { "content-type": contentTypes[format] }).end(text);
  };
  // Imported lazily, because most processes serve no metrics.
  const { createServer } = await import("node:http");
  const server = createServer((request, response) => {
    answer(request, response).catch((error: unknown) => {
      log.warn(
        { event: "cannot-tell-metrics", error: describeError(error) },
        "cannot collect metrics",
      );
      response.writeHead(500).end();
    });
  });
  server.maxConnections = maxConnections;
  server.requestTimeout = requestTimeoutMs;
  server.headersTimeout = requestTimeoutMs;
  await new Promise<void>((resolve, reject) => {
    server.once("error", reject);
    server.listen({ host, port: Number(port) }, resolve);
  }).catch((cause: unknown) => {
    const why = `cannot serve metrics on ${given}:${port}: ${describeError(cause)}`;
    throw new HsmError("ERR_INVALID_CONFIG", why, { cause });
  });
  // The server must not keep the process alive.
  server.unref();
  const url = `http://${given}:${portOf(server.address())}${path}`;
  log.info({ event: "metrics", url }, "serving metrics");
  return {
    url,
    async close() {
      server.closeAllConnections();
      await new Promise<void>((resolve) => server.close(() => resolve()));
    },
  };
}

function portOf(address: AddressInfo | string | null): number {
  return typeof address === "object" && address !== null ? address.port : 0;
}

/** Uses the conventional names, so that standard process dashboards work. */
function processMetrics(): Metric[] {
  const { user, system } = process.cpuUsage();
  return [
    counter(
      "process_cpu_seconds",
      "CPU time that the process has used, in seconds.",
      (user + system) / 1e6,
    ),
    gauge(
      "process_resident_memory_bytes",
      "Resident memory of the process, in bytes.",
      process.memoryUsage.rss(),
    ),
    gauge(
      "process_start_time_seconds",
      "Start time of the process, in seconds since 1970.",
      Math.round(Date.now() / 1000 - process.uptime()),
    ),
  ];
}
