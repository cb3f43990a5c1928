/**
 * @module Lets a recovery leave out the keys and objects with which a compromised client has flooded THSM_KEY. Each key has a
 * subject of its own, and no rule relates two keys, so leaving out whole subjects cannot change another key.
 */
import { HsmError } from "../errors.js";
import type { Cluster } from "../identity/cluster.js";
import { claimedSender, type StoredMessage } from "../streams/envelope.js";
import { settingsKey } from "../streams/erasures.js";
import { formatSubject } from "../streams/subjects.js";

/** The keys and objects that this client has created since this time, by the NATS server's clock. */
export interface Omission {
  readonly client: string;
  readonly since: Date;
}

/** Filters one key log while it is read, because the whole log may not fit in memory. */
export class OmissionFilter {
  readonly #cluster: Cluster;
  readonly #omission: Omission;
  /** Subject → whether it is omitted. The first message decides, because a recovery stores the later copies with a new time. */
  readonly #subjects = new Map([[formatSubject({ kind: "key", key: settingsKey }), false]]);

  /** @throws HsmError `ERR_INVALID_ARGUMENT` unless the client is retired */
  constructor(cluster: Cluster, omission: Omission) {
    const member = cluster.find("client", omission.client);
    if (member?.retired !== true) {
      const text =
        member === undefined
          ? `cluster.toml has no client ${omission.client}`
          : `client ${omission.client} is not retired, so it could publish the same again. Retire it first (docs/members.md)`;
      throw new HsmError("ERR_INVALID_ARGUMENT", text);
    }
    this.#cluster = cluster;
    this.#omission = omission;
  }

  /** How many keys and objects were omitted so far. */
  get count(): number {
    return [...this.#subjects.values()].filter(Boolean).length;
  }

  /** Verifies no signature: a log that lies here only omits messages, which it could do anyway. */
  omits(message: StoredMessage): boolean {
    const isOmitted = this.#subjects.get(message.subject) ?? this.#isCovered(message);
    this.#subjects.set(message.subject, isOmitted);
    return isOmitted;
  }

  #isCovered(message: StoredMessage): boolean {
    const { client, since } = this.#omission;
    if (Date.parse(message.time) < since.getTime()) return false;
    try {
      return claimedSender(this.#cluster, message) === this.#cluster.find("client", client);
    } catch (error) {
      if (error instanceof HsmError) return false;
      throw error;
    }
  }
}
