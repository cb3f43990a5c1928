/** @module Serves the dashboard's page and the cluster's metrics. */
import { once } from "node:events";
import { createServer } from "node:http";
import { isIP } from "node:net";
import { HsmError, reasonOf } from "../../../base/errors.js";
import { isLoopback } from "../../../identity/names.js";
import { contentTypes } from "../../../base/metrics/open-metrics.js";
import { contentPolicy } from "./page.js";

/** Each returns at once. */
export interface Contents {
  readonly page: () => string;
  readonly metrics: () => string;
}

const requestMs = 10_000;

/** Another site can point its own name at our address, and read the page through a browser. A forwarded port may have any number. */
function isAddress(host: string): boolean {
  const name = host.replace(/:\d{1,5}$/, "").replace(/^\[(.*)\]$/, "$1");
  return isIP(name) !== 0 || name.toLowerCase() === "localhost";
}

/** Returns the page's URL. @throws HsmError `ERR_INVALID_ARGUMENT` if the address or port is not available */
export async function serveDashboard(
  address: string,
  port: number,
  contents: Contents,
): Promise<string> {
  const host = isIP(address) === 6 ? `[${address}]` : address;
  const server = createServer(
    { requestTimeout: requestMs, headersTimeout: requestMs },
    ({ headers, method, url = "" }, response) => {
      const [path] = url.split("?");
      const isScrape = path === "/metrics";
      // Prometheus usually knows a remote target by name, and the nodes' metrics have no such check either.
      if (!isAddress(headers.host ?? "") && (!isScrape || isLoopback(host)))
        response.writeHead(403).end("open this page as localhost, or by its IP address\n");
      else if (method !== "GET" && method !== "HEAD")
        response.writeHead(405, { allow: "GET, HEAD" }).end();
      else if (path !== "/" && !isScrape) response.writeHead(404).end();
      else {
        response
          .writeHead(200, {
            "content-type": isScrape ? contentTypes.prometheus : "text/html; charset=utf-8",
            "content-security-policy": `${contentPolicy}; frame-ancestors 'none'`,
            "cross-origin-resource-policy": "same-origin",
            "x-content-type-options": "nosniff",
            "cache-control": "no-store",
          })
          .end(isScrape ? contents.metrics() : contents.page());
      }
    },
  );
  server.maxConnections = 64;
  await once(server.listen(port, address), "listening").catch((cause: unknown) => {
    const text = `cannot listen on ${host}:${port} (${reasonOf(cause)}): choose another port with --port, or an address of this host with --listen`;
    throw new HsmError("ERR_INVALID_ARGUMENT", text, { cause });
  });
  // The process must end with its checks, instead of serving their last result.
  server.unref();
  const bound = server.address();
  return `http://${host}:${bound instanceof Object ? bound.port : port}/`;
}
