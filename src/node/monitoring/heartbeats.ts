/**
 * @module Signs and sends a node's heartbeats. They are not stored, so only current subscribers receive them.
 */
import type { NatsConnection } from "nats";
import type { IdentityKey } from "../../identity/identity-key.js";
import type { Heartbeat, NodeHealthReport } from "../../streams/wire/beats.js";
import { toOlderMessages } from "../../streams/wire/older-report.js";
import { signAs, type SignedMessage } from "../../streams/wire/envelope.js";
import { formatVersion } from "../../streams/wire/fields.js";
import { formatSubject } from "../../streams/wire/subjects.js";
import { messageHeaders } from "../../streams/connection/headers.js";

export const beatMs = 1000;

export interface HeartbeatSenderOptions {
  readonly node: string;
  /** Identifies this run of the node: 16 random bytes, base64url. */
  readonly boot: string;
  readonly key: IdentityKey;
  readonly connection: NatsConnection;
  readonly now: () => number;
}

/** The fields of a heartbeat that describe the node's state. */
export type HeartbeatState = Omit<Heartbeat, "version" | "node" | "boot" | "beat" | "time">;

export class HeartbeatSender {
  readonly #options: HeartbeatSenderOptions;
  #beats = 0;

  constructor(options: HeartbeatSenderOptions) {
    this.#options = options;
  }

  beat(state: HeartbeatState): SignedMessage {
    return this.#signAndSend({ ...this.#head(), beat: this.#beats++, ...state });
  }

  /** Sends an extra heartbeat. It repeats the last number, because readers derive the uptime from that. */
  extraBeat(state: HeartbeatState): void {
    this.#signAndSend({ ...this.#head(), beat: Math.max(0, this.#beats - 1), ...state });
  }

  send(message: SignedMessage): void {
    const { connection } = this.#options;
    connection.publish(message.subject, message.payload, { headers: messageHeaders(message) });
  }

  /** Readers tell a report from its older copy by `isSealed`. */
  report(report: NodeHealthReport & { readonly isSealed: boolean }): void {
    for (const body of [report, ...toOlderMessages(report)])
      this.#signAndSend({ ...this.#head(), ...body });
  }

  #head(): Pick<Heartbeat, "version" | "node" | "boot" | "time"> {
    const { node, boot, now } = this.#options;
    return { version: formatVersion, node, boot, time: new Date(now()).toISOString() };
  }

  #signAndSend(body: object): SignedMessage {
    const { node, key } = this.#options;
    const message = signAs<object>(key, "", formatSubject({ kind: "beat", node }), body);
    this.send(message);
    return message;
  }
}
