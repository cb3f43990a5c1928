/**
 * @module Destroys session keys whose lease has expired, and keys whose scheduled deletion is due. Every client
 * of the token does this. A daemon instead cancels the deletion of a key that its applications still use.
 */
import { describeError } from "../../base/errors.js";
import type { KeyRecord } from "../../keys/key-record.js";
import type { StoredKey } from "../../keys/key-table.js";
import type { Bus } from "../bus.js";
import { decideDestruction, publishDecision } from "./decisions.js";

const sweepMs = 1000;
/** The delay before a failed publication is retried. */
const retryMs = 10_000;

/** The `reason` of a destruction that carries out a scheduled deletion. */
export const deletionWasDue = "its scheduled deletion was due";
export const leaseExpired = "the lease of the session key expired";

export class ExpiringKeys {
  readonly #bus: Bus;
  readonly #triedMs = new Map<string, number>();
  readonly #timer: NodeJS.Timeout;

  constructor(bus: Bus) {
    this.#bus = bus;
    this.#timer = setInterval(() => void this.#sweep(), sweepMs);
    this.#timer.unref();
  }

  close(): void {
    clearInterval(this.#timer);
  }

  /** It never revives a key, so a signer cannot undo `thsm key destroy`. Never rejects. */
  async keepInUse(record: KeyRecord): Promise<void> {
    const { keyId: key, letGo } = record;
    if (letGo.size === 0 || letGo.has(this.#bus.client) || this.#triedMs.has(key)) return;
    this.#triedMs.set(key, performance.now());
    const failure = await publishDecision(this.#bus, record, { type: "kept" }).catch(describeError);
    this.#bus.log.error(
      { event: "key-in-use-deleted", key, clients: [...letGo], failure },
      "another client has deleted a key that still signs here; cancelling the deletion",
    );
  }

  /** Does nothing while the identity is locked. Never rejects. */
  async #sweep(): Promise<void> {
    const { identity, keys, log } = this.#bus;
    if (!identity.isOpen) return;
    for (const [keyId, triedMs] of this.#triedMs)
      if (performance.now() >= triedMs + retryMs) this.#triedMs.delete(keyId);
    for (const pending of keys.table.pending) {
      if (!this.#isDue(pending)) continue;
      const { record } = pending;
      const { keyId: key, ends, owner } = record;
      this.#triedMs.set(key, performance.now());
      const reason = owner === undefined ? deletionWasDue : leaseExpired;
      try {
        await decideDestruction(this.#bus, record, reason);
        log.info(
          { event: "key-destroyed-at-its-end", key, ends, reason },
          "key destroyed: its scheduled deletion was due or its session lease expired",
        );
      } catch (error) {
        log.warn(
          { event: "key-not-destroyed-at-its-end", key, reason: describeError(error) },
          "cannot destroy a key that is due for deletion; retrying",
        );
      }
    }
  }

  /** The nodes' clocks must agree, so that one host with a fast clock cannot destroy a key early. */
  #isDue({ summary: { keyId, state, ends, token }, group }: StoredKey): boolean {
    const { cluster, health } = this.#bus;
    if (ends === undefined || state !== "active" || Date.parse(ends) > Date.now()) return false;
    const { threshold } = group.outline.dealing;
    return (
      !this.#triedMs.has(keyId) &&
      cluster.mayUse(this.#bus.client, token) &&
      health.isPast(ends, threshold)
    );
  }
}
