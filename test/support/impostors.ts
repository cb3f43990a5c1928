/** @module An attacker on real NATS with copies of some nodes' identity keys and logins, but without any share. */
import { join } from "node:path";
import { readKeys } from "../../src/health/cluster/key-state.js";
import { readIdentityFile } from "../../src/identity/identity-file.js";
import { openMember } from "../../src/streams/members/member.js";
import { messageHeaders } from "../../src/streams/connection/headers.js";
import { signRoundMessage, type RoundMessageBody } from "../../src/streams/wire/rounds.js";
import { formatSubject, roundMessagesTo } from "../../src/streams/wire/subjects.js";
import { FakeClient } from "../node/fake-client.js";

export interface Impersonation {
  /** The configuration files of the client that asks, and of the impersonated nodes, which must be stopped. */
  readonly client: string;
  readonly nodes: readonly string[];
  readonly pin: string;
  readonly victim: string;
  readonly keyId: string;
}

async function open(config: string, pin: string) {
  const file = await readIdentityFile(join(config, "../identity.json"));
  const key = file.pinProtected ? (await file.open(pin)).key : file.openUnprotected();
  return { ...(await openMember(config)), key };
}

/**
 * Sends the victim its own points in the names of the other nodes. They lie on a constant polynomial, so an answer has a
 * false r. Returns "shares" for such an answer, or the reason for a refusal.
 */
export async function reflectPoints(attack: Impersonation): Promise<string> {
  const { pin, victim, keyId } = attack;
  const client = await open(attack.client, pin);
  const impostors = await Promise.all(attack.nodes.map((config) => open(config, pin)));
  try {
    for (const { name: node, key, connection } of impostors) {
      connection.subscribe(roundMessagesTo(node), {
        callback(_, received) {
          if (received.data.length === 0) return;
          const body = received.json<RoundMessageBody>();
          if (body.node !== victim) return;
          const { message } = signRoundMessage(key, Object.assign(body, { node }));
          const subject = formatSubject({ kind: "round", node, to: victim, how: "say" });
          connection.publish(subject, message.payload, { headers: messageHeaders(message) });
        },
      });
      await connection.flush();
    }
    const { name, connection, key, cluster } = client;
    const sender = new FakeClient(name, connection, key, cluster, client);
    const { tracker } = await readKeys(client, sender.reader, undefined);
    const { proposal, epoch, protocol, hash, parties } = tracker.get(keyId)!.dealing;
    const asked = [victim, ...impostors.map((one) => one.name)];
    // As for any client, a round ends before the check of its points if a message is late, or the node has just started.
    for (;;) {
      const request = {
        algorithm: proposal.algorithm,
        scheme: proposal.scheme,
        encoding: "ecdsa",
        epoch,
        parties: parties.flatMap((node, i) => (asked.includes(node) ? i + 1 : [])),
        ...(protocol === "generation" ? {} : { dealing: hash }),
      };
      const { kind, reason = kind } = (await sender.ask(keyId, request, victim)).share;
      if (!/received no round message|send a new request/.test(reason)) return reason;
    }
  } finally {
    await Promise.all([client, ...impostors].map(({ connection }) => connection.close()));
  }
}
