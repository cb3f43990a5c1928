/**
 * @module Signs and sends a node's heartbeats. They are not stored, so only current subscribers receive them.
 */
import type { NatsConnection } from "nats";
import type { IdentityKey } from "../../identity/identity-key.js";
import type {
  Heartbeat,
  NodeReport,
  NodeSkills,
  NodeHealthReport,
  Skill,
} from "../../streams/beats.js";
import { messageHeaders, signMessage, type SignedMessage } from "../../streams/envelope.js";
import { formatVersion } from "../../streams/fields.js";
import { formatSubject } from "../../streams/subjects.js";

export const beatMs = 1000;

export interface PulseOptions {
  readonly node: string;
  /** Identifies this run of the node: 16 random bytes, base64url. */
  readonly boot: string;
  readonly key: IdentityKey;
  readonly connection: NatsConnection;
  readonly now: () => number;
}

/** The fields of a heartbeat that describe the node's state. */
export type Condition = Omit<Heartbeat, "version" | "node" | "boot" | "beat" | "time">;

export class Pulse {
  readonly #options: PulseOptions;
  #beats = 0;

  constructor(options: PulseOptions) {
    this.#options = options;
  }

  beat(condition: Condition): SignedMessage {
    return this.#say({ ...this.#head(), beat: this.#beats++, ...condition });
  }

  /** Sends an extra heartbeat. It repeats the last number, because readers derive the uptime from that. */
  beatBetween(condition: Condition): void {
    this.#say({ ...this.#head(), beat: Math.max(0, this.#beats - 1), ...condition });
  }

  send(message: SignedMessage): void {
    const { connection } = this.#options;
    connection.publish(message.subject, message.payload, { headers: messageHeaders(message) });
  }

  showSkills(skills: readonly Skill[]): void {
    this.#say({ ...this.#head(), skills: [...skills] });
  }

  report(report: NodeHealthReport): void {
    this.#say({ ...this.#head(), ...report });
  }

  #head(): Pick<Heartbeat, "version" | "node" | "boot" | "time"> {
    const { node, boot, now } = this.#options;
    return { version: formatVersion, node, boot, time: new Date(now()).toISOString() };
  }

  #say(body: Heartbeat | NodeSkills | NodeReport): SignedMessage {
    const { node, key } = this.#options;
    const message = signMessage(key, "", formatSubject({ kind: "beat", node }), body);
    this.send(message);
    return message;
  }
}
