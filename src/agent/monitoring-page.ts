/** @module Reads a page from the monitoring port of the agent's own server. */
import { once } from "node:events";
import { get } from "node:http";
import { json } from "node:stream/consumers";

const timeout = 3000;

/** @throws if the server gives no JSON in time */
export async function monitoringPage<T>(port: number, page: string): Promise<Partial<T>> {
  const url = `http://127.0.0.1:${port}/${page}`;
  const request = get(url, { signal: AbortSignal.timeout(timeout) }).on("error", () => undefined);
  const [response] = await once(request, "response");
  return Object(await json(response));
}
