/** @module Tells when the streams can stop republishing, because all servers and nodes have a roster, and so permit and send hints. */
import { setTimeout as delay } from "node:timers/promises";
import type { NatsConnection } from "nats";
import { unlessRefused } from "../errors.js";
import { onAgentBeat } from "../streams/agent-beats.js";
import { NodeReport } from "../streams/wire/beats.js";
import { assembleMessage } from "../streams/wire/envelope.js";
import { readHeartbeat } from "../streams/wire/open.js";
import { formatSubject } from "../streams/wire/subjects.js";
import { signatureOf } from "../streams/headers.js";

/** Nodes send three messages every second. The limit keeps a node that floods from occupying the agent. */
const listenMs = 1500;
const max = 6;

/** The heartbeats are not verified, because a forged one can only make key changes slower until the last host has joined. */
export async function haveAllJoined(
  connection: NatsConnection,
  servers: number,
  nodes: readonly string[],
): Promise<boolean> {
  const [agents, joined] = [new Set<number>(), new Set<string>()];
  const subscriptions = nodes.map((node) =>
    connection.subscribe(formatSubject({ kind: "beat", node }), {
      max,
      callback: (error, { subject, data, headers }) => {
        if (error !== null) return;
        const body = unlessRefused(() =>
          readHeartbeat(assembleMessage("", subject, data, signatureOf(headers))),
        );
        if (body instanceof NodeReport && body.roster !== undefined) joined.add(node);
      },
    }),
  );
  const beats = onAgentBeat(connection, ({ index, roster }) => {
    // An agent names a roster once its server has loaded the permissions.
    if (roster !== "") agents.add(index);
  });
  await delay(listenMs, undefined, { ref: false });
  for (const one of [beats, ...subscriptions]) one.unsubscribe();
  return agents.size >= servers && nodes.every((node) => joined.has(node));
}
