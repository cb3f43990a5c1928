/**
 * @module Abandons expired proposals, whose dealer has presumably died. Every client of the token does this, so
 * that no key stays proposed indefinitely.
 */
import type { KeyRecord } from "../../keys/key-record.js";
import { expiryOf } from "../../keys/change.js";
import type { Bus } from "../bus.js";
import { publishCancellation } from "../keys/decisions.js";

const sweepMs = 1000;
/** The delay before a failed publication is retried. */
const retryMs = 10_000;
const expiredReason = "the proposal expired before the key was activated";

export class OverdueKeys {
  readonly #bus: Bus;
  readonly #isOurs: (keyId: string) => boolean;
  /** Key ID → when this process first saw another client's proposal expired, by the monotonic clock. */
  readonly #seenMs = new Map<string, number>();
  readonly #triedMs = new Map<string, number>();
  readonly #timer: NodeJS.Timeout;

  /** `isOurs`: whether this process is dealing the key, and will therefore abandon it itself. */
  constructor(bus: Bus, isOurs: (keyId: string) => boolean) {
    this.#bus = bus;
    this.#isOurs = isOurs;
    this.#timer = setInterval(() => void this.sweep(), sweepMs);
    this.#timer.unref();
  }

  /** Abandons overdue proposals if the identity is unlocked. Never rejects. */
  async sweep(): Promise<void> {
    const bus = this.#bus;
    const now = performance.now();
    const overdue = [...bus.keys.table.pending]
      .flatMap((key) => (key.summary.state === "proposed" ? key.record : []))
      .filter((record) => this.#isOverdue(record, now));
    for (const times of [this.#seenMs, this.#triedMs])
      for (const keyId of times.keys())
        if (bus.keys.record(keyId)?.state !== "proposed") times.delete(keyId);
    if (!bus.identity.isOpen) return;
    for (const record of overdue) {
      if (now < (this.#triedMs.get(record.keyId) ?? -Infinity) + retryMs) continue;
      this.#triedMs.set(record.keyId, now);
      await publishCancellation(bus, "generation", record, expiredReason);
    }
  }

  close(): void {
    clearInterval(this.#timer);
  }

  #isOverdue(record: KeyRecord, now: number): boolean {
    const { cluster, client } = this.#bus;
    const { keyId, proposal } = record;
    if (!cluster.mayUse(client, proposal.token) || this.#isOurs(keyId)) {
      this.#seenMs.delete(keyId);
      return false;
    }
    if (Date.now() < expiryOf(proposal)) return false;
    if (proposal.client === client) return true;
    // Our clock may be ahead of the dealer's, so wait for the proposal's whole lifetime.
    const sinceMs = this.#seenMs.getOrInsert(keyId, now);
    return now - sinceMs >= expiryOf(proposal) - Date.parse(proposal.time);
  }
}
