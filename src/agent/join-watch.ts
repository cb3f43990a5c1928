/** @module Tells when the streams can stop republishing, because all servers and nodes have a roster, and so permit and send hints. */
import type { NatsConnection } from "nats";
import { onAgentBeat } from "../streams/channels/agent-beats.js";
import { NodeReport } from "../streams/wire/beats.js";
import { hearNodes } from "./node-beats.js";

/** The heartbeats are not verified, because a forged one can only make key changes slower until the last host has joined. */
export async function haveAllJoined(
  connection: NatsConnection,
  servers: number,
  nodes: readonly string[],
): Promise<boolean> {
  const agents = new Set<number>();
  const beats = onAgentBeat(connection, ({ index, roster }) => {
    // An agent names a roster once its server has loaded the permissions.
    if (roster !== "") agents.add(index);
  });
  const heard = await hearNodes(connection, nodes);
  beats.unsubscribe();
  const joined = heard.filter(
    ({ body }) => body instanceof NodeReport && body.roster !== undefined,
  );
  return agents.size >= servers && nodes.every((node) => joined.some((one) => one.node === node));
}
