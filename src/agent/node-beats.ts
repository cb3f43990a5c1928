/** @module Listens to the nodes for a moment. Listening all the time would keep an idle agent busy. */
import { setTimeout as delay } from "node:timers/promises";
import type { NatsConnection } from "nats";
import { unlessRefused } from "../errors.js";
import { signatureOf } from "../streams/connection/headers.js";
import { assembleMessage, type SignedMessage } from "../streams/wire/envelope.js";
import { readHeartbeat } from "../streams/wire/open.js";
import { formatSubject } from "../streams/wire/subjects.js";

/** Nodes send up to three messages every second. The limit keeps a node that floods from occupying the agent. */
const listenMs = 1500;
const max = 6;

export interface Heard {
  readonly node: string;
  readonly message: SignedMessage;
  readonly body: ReturnType<typeof readHeartbeat>;
}

/** The signatures are not verified. */
export async function hearNodes(
  connection: NatsConnection,
  nodes: readonly string[],
): Promise<Heard[]> {
  const heard: Heard[] = [];
  const subscriptions = nodes.map((node) =>
    connection.subscribe(formatSubject({ kind: "beat", node }), {
      max,
      callback: (error, { subject, data, headers }) => {
        if (error !== null) return;
        unlessRefused(() => {
          const message = assembleMessage("", subject, data, signatureOf(headers));
          heard.push({ node, message, body: readHeartbeat(message) });
        });
      },
    }),
  );
  await delay(listenMs, undefined, { ref: false });
  for (const one of subscriptions) one.unsubscribe();
  return heard;
}
