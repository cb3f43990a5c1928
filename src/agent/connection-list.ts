/** @module Asks a NATS server for the connections of the account THSM. */
import type { NatsConnection } from "nats";
import { placementCalls } from "../deployment/agent-permissions.js";
import type { Listed } from "./budget-plan.js";
import { monitoringPage } from "./monitoring-page.js";

const timeout = 3000;

/** Undefined if another server replies first, because nats-server up to 2.11.0 ignores `exact_match`. */
export async function listConnections(
  connection: NatsConnection,
  name: string,
  filter: object,
): Promise<Listed[] | undefined> {
  const query = JSON.stringify({ server_name: name, exact_match: true, auth: true, ...filter });
  const reply = await connection.request(placementCalls.connections, query, { timeout });
  const body = reply.json<{ server: { name: string }; data: { connections: Listed[] } }>();
  return body.server.name === name ? body.data.connections : undefined;
}

/** A server at its connection limit refuses the agent too, but its monitoring port stays open. */
export async function listOverHttp(port: number | undefined): Promise<Listed[] | undefined> {
  if (port === undefined) return undefined;
  const page = "connz?auth=1&acc=THSM";
  return (await monitoringPage<{ connections: Listed[] }>(port, page)).connections;
}
